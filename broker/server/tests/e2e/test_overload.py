"""A shard that can't keep up takes no new clients, and serves those that it has."""

import socket
import threading

import pytest

import transports
import wire
from broker import HOST, free_port, until
from raw import RawClient
from test_api import api

pytestmark = pytest.mark.skein

# A shard looks at 256 packets of a client in a turn, so many clients make a turn long.
PUBLISHERS = 80
BUFFER = 16 * 1024
PACKETS = wire.publish("flood", "x") * 1000


def newcomer(broker, version=wire.V5):
    """A connection without TLS, for which the broker would have no time."""
    broker.clients.append(RawClient(broker.address, version))
    return broker.clients[-1]


class Flood:
    """Clients that publish as fast as the broker reads. Little is on its way at a time, so that it is over soon."""

    def __init__(self, broker):
        self.clients = [newcomer(broker) for _ in range(PUBLISHERS)]
        for number, client in enumerate(self.clients):
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
            client.connect(f"p{number}")
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self.publish, args=(client,)) for client in self.clients]

    def publish(self, client):
        while not self.is_over.is_set():
            client.send(PACKETS)

    def __enter__(self):
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_):
        self.is_over.set()
        for thread in self.threads:
            thread.join()


SETTINGS = {
    "node.shards": 1,
    "listeners.tcp.default.tcp_options.recbuf": "16KB",
    "overload_protection.max_delay": "1ms",
    "overload_protection.patience": "200ms",
    # This rule adds CPU work per message. Without it, an optimised shard on a fast machine keeps up with the flood.
    "rule_engine.rules.cost.sql": 'SELECT sha256(payload) AS digest FROM "flood"',
}


@pytest.mark.timing
def test_an_overloaded_shard_refuses_newcomers_until_it_keeps_up(start):
    port, secured = free_port(), []
    broker = start(SETTINGS | transports.settings("ssl", port))
    late = threading.Thread(target=lambda: secured.append(RawClient((HOST, port), kind="ssl").connect("late")))
    broker.expect_log("Shard overloaded: refusing new clients")
    present = broker.client("present")
    # Whoever looks has the broker look at itself each second.
    api(broker, "GET", "/monitor_current")
    with Flood(broker):
        until(lambda: broker.metrics()['skein_shard_overloaded{shard="0"}'] == 1, "the shard can't keep up", 20)
        waits = [int(dict(newcomer(broker).connect("c", code=0x89).all("user"))["retry-after"]) for _ in range(5)]
        assert all(5 <= seconds < 30 for seconds in waits) and len(set(waits)) > 1, waits
        old = newcomer(broker, wire.V311)
        old.connect("c", code=3)
        old.expect_closed()
        present.quiet()
        until(lambda: broker.metrics().get('skein_alarm{name="shard_overloaded"}') == 1, "there is an alarm", 20)
        late.start()
        present.quiet()
        assert broker.metrics()["skein_tls_handshakes_total"] == 0 and not secured, "handshakes wait"
    until(lambda: broker.metrics()["skein_shard_overloaded"] == 0, "the shard keeps up", 20)
    late.join()
    assert secured[0].code == 0 and broker.metrics()["skein_tls_handshakes_total"] == 1
    broker.client("c").quiet()
    present.quiet()
    assert broker.counter("client.overload.refused") == 6
    assert "Shard recovered from overload" in broker.log()
    turns = broker.metrics()
    late = turns["skein_shard_turn_seconds_count"] - turns['skein_shard_turn_seconds_bucket{shard="0",le="0.001"}']
    assert late > 3 and turns["skein_shard_turn_seconds_sum"] > 0.5


def test_a_flood_gets_a_newcomer_refused_and_its_end_admits_one(start):
    """Holds on a busy machine too, where the flood may pause and the shard may recover in between."""
    broker = start(SETTINGS)
    broker.expect_log("Shard overloaded: refusing new clients")

    def connack_code():
        with newcomer(broker) as client:
            client.send(wire.connect(wire.V5, "c"))
            return client.expect(wire.CONNACK, 60).code

    with Flood(broker):
        until(lambda: connack_code() == 0x89, "a newcomer is refused", 60, 0.1)
    until(lambda: connack_code() == 0, "a newcomer is admitted", 60, 0.5)
    assert broker.counter("client.overload.refused") > 0
