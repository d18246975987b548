"""What clients do: mostly valid packets, and some that are slightly wrong."""

from dataclasses import dataclass, replace

import wire

from .pools import CLIENTS, LISTENERS, STARTS, UNUSUAL_CLIENTS, USERS, Pools

SLOTS = 8
SECONDS = (0, 1, 2, 3600, 0xFFFF_FFFF)


@dataclass
class Connect:
    """Replaces the connection in a slot."""

    slot: int
    node: int
    listener: str
    data: bytes
    # The reason code with which the client acknowledges deliveries, or None if it does not.
    acknowledgement: int | None
    is_damaged: bool = False


@dataclass
class Send:
    """Sends a packet. A slot whose connection has ended first repeats its CONNECT, as a device does."""

    slot: int
    data: bytes
    # The packet type and identifier of the response that is due.
    response: tuple[int, int] | None = None
    is_damaged: bool = False


@dataclass
class Close:
    slot: int
    data: bytes
    is_reset: bool


class Client:
    """Generates the steps of one slot."""

    def __init__(self, pools: Pools, slot, nodes):
        self.pools, self.slot, self.nodes = pools, slot, nodes
        self.version = None
        self.subscribed = ["t"]

    def step(self):
        weights = {self.publish: 50, self.subscribe: 25, self.unsubscribe: 6, self.stray: 3, self.close: 4}
        step = self.pools.weighted(weights | {self.connect: 4})() if self.version else self.connect()
        if isinstance(step, Close) or not self.pools.chance(0.03):
            return step
        self.version = None
        return replace(step, data=self.damage(step.data), is_damaged=True)

    def connect(self):
        pools = self.pools
        self.version = pools.weighted({wire.V5: 6, wire.V311: 3, wire.V31: 1})
        properties = {"session_expiry": pools.choice(SECONDS) if pools.chance(0.2) else 3600} | pools.some(
            0.15, receive_maximum=(1, 3), topic_alias_maximum=(1, 9), maximum_packet_size=(128, 1000)
        )
        will_properties = self.message_properties() | pools.some(0.5, will_delay=SECONDS)
        will = wire.Will(pools.topic(), pools.payload()[:600], pools.randrange(3), pools.chance(0.3), will_properties)
        data = wire.connect(
            self.version,
            pools.choice(UNUSUAL_CLIENTS if pools.chance(0.05) else CLIENTS),
            clean=pools.chance(0.1),
            keep_alive=pools.pick(0, 0, 1, 60),
            props=properties,
            will=will if pools.chance(0.4) else None,
            user=pools.choice(USERS),
            password="wrong" if pools.chance(0.01) else "x",
        )
        acknowledgement = pools.pick(0, 0, 0, None, 0x80 if self.version == wire.V5 else 0)
        return Connect(self.slot, pools.randrange(self.nodes), pools.choice(LISTENERS), data, acknowledgement)

    def message_properties(self):
        return self.pools.some(
            0.15,
            message_expiry=SECONDS,
            payload_format=(0, 1),
            response_topic=("t", "$queue/t"),
            correlation_data=(b"", b"\0"),
            user=(("key", "a"), ("offset", "1"), ("", "")),
        )

    def packet_id(self):
        return self.pools.randint(1, self.pools.pick(4, 65_535))

    def publish(self):
        pools = self.pools
        qos = pools.randrange(3)
        packet_id = self.packet_id() if qos else None
        properties = self.message_properties() | pools.some(0.1, topic_alias=(1, 2))
        topic = "" if "topic_alias" in properties and pools.chance(0.2) else pools.topic()
        retain, dup = pools.chance(0.2), qos and pools.chance(0.1)
        data = wire.publish(topic, pools.payload(), qos, packet_id, retain, dup, self.version, properties)
        copies = 40 if pools.chance(0.02) else 1
        return Send(self.slot, data * copies, (None, (wire.PUBACK, packet_id), (wire.PUBREC, packet_id))[qos])

    def subscribe(self):
        pools, packet_id = self.pools, self.packet_id()
        filters = pools.filters()
        self.subscribed = self.subscribed[-10:] + filters
        # No Local, Retain As Published and Retain Handling.
        flags = pools.weighted({0: 12, 0x04: 1, 0x08: 2, 0x10: 2, 0x20: 2}) if self.version == wire.V5 else 0
        properties = pools.some(0.2, subscription_id=(1, 268_435_455), user=[("stream-offset", it) for it in STARTS])
        options = [(each, flags | pools.randrange(3)) for each in filters]
        data = wire.subscribe(packet_id, *options, version=self.version, props=properties)
        return Send(self.slot, data, (wire.SUBACK, packet_id))

    def unsubscribe(self):
        packet_id = self.packet_id()
        filters = self.pools.pick(self.pools.filters(), self.pools.choices(self.subscribed, k=2))
        return Send(self.slot, wire.unsubscribe(packet_id, *filters, version=self.version), (wire.UNSUBACK, packet_id))

    def stray(self):
        """A packet that the broker may not expect."""
        acks = [wire.ack(kind, self.packet_id()) for kind in (wire.PUBACK, wire.PUBREC, wire.PUBREL, wire.PUBCOMP)]
        others = wire.PING, wire.packet(wire.AUTH, 0, b""), wire.connect(self.version, "c0")
        return Send(self.slot, self.pools.pick(*acks, *acks, *others))

    def close(self):
        endings = [b"", wire.disconnect(), self.publish().data[:-1]]
        if self.version == wire.V5:
            endings.append(wire.disconnect(self.pools.pick(0, 4), self.pools.some(0.5, session_expiry=SECONDS)))
        self.version = None
        return Close(self.slot, self.pools.choice(endings), self.pools.chance(0.3))

    def damage(self, data):
        """Flips a bit, or removes or inserts a byte."""
        at = self.pools.randrange(min(len(data), 80))
        flipped = bytes([data[at] ^ 1 << self.pools.randrange(8)])
        return data[:at] + self.pools.pick(flipped, flipped, b"", bytes([0, data[at]])) + data[at + 1 :]
