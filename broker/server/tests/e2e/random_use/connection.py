"""A client connection that never blocks, and knows which responses the broker owes it."""

from collections import Counter

import wire
from raw import RawClient

from .packets import Connect

CONNACK = (wire.CONNACK, 0)
PINGRESP = (wire.PINGRESP, 0)


class Connection:
    def __init__(self, address, step: Connect, counts: Counter):
        self.raw = RawClient(address)
        self.raw.socket.setblocking(False)
        self.step, self.counts = step, counts
        self.unsent = bytearray()
        # Pairs of packet type and identifier. The end of the connection settles them all.
        self.owed = set()
        self.is_open, self.is_damaged = True, False
        self.connack_code = None
        self.send(step.data, CONNACK, step.is_damaged)

    def fileno(self):
        return self.raw.socket.fileno()

    def send(self, data, response=None, is_damaged=False):
        """After a damaged packet nothing is due, because the broker may be waiting for the rest of it."""
        self.unsent += data
        self.is_damaged |= is_damaged
        if self.is_damaged:
            self.owed.clear()
        elif response and self.is_open:
            self.owed.add(response)

    def close(self, is_reset=False):
        if self.is_open:
            (self.raw.reset if is_reset else self.raw.close)()
        self.is_open = False
        self.owed.clear()

    def write(self):
        try:
            del self.unsent[: self.raw.socket.send(self.unsent)]
        except BlockingIOError:
            pass
        except ConnectionError:
            self.unsent.clear()

    def read(self):
        try:
            chunk = self.raw.socket.recv(1 << 18)
        except ConnectionError:
            chunk = b""
        self.raw.buffer += chunk
        while packet := self.raw.cut():
            self.handle(packet[0] >> 4, packet[0] & 15, packet[1])
        if not chunk:
            self.close()

    def handle(self, kind, flags, body):
        code = self.step.acknowledgement
        packet_id = 0 if kind == wire.CONNACK else int.from_bytes(body[:2])
        self.owed.discard((kind, packet_id))
        if kind == wire.CONNACK:
            self.connack_code = body[1]
            self.counts["refused connections" if body[1] else "resumed sessions" if body[0] else "new sessions"] += 1
        elif kind == wire.PUBLISH:
            self.counts["deliveries"] += 1
            # Up to the packet identifier, all versions are the same.
            message = wire.decode(kind, flags, body, wire.V311)
            if message.qos and code is not None:
                self.send(wire.ack(wire.PUBACK if message.qos == 1 else wire.PUBREC, message.packet_id, code or None))
        elif kind == wire.PUBREC and code is not None:
            self.send(wire.ack(wire.PUBREL, packet_id), (wire.PUBCOMP, packet_id))
        elif kind == wire.PUBREL and code is not None:
            self.send(wire.ack(wire.PUBCOMP, packet_id))
