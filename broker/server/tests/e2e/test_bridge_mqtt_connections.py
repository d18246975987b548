"""The connections of an MQTT action: their client IDs, and what happens when one hangs or is closed."""

import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

import pytest

import wire
from bridges import QUICK, action, await_metrics, await_status, connector, ok, rule
from broker import HOST, Broker, until

pytestmark = [pytest.mark.skein, pytest.mark.integration]

ACTION = "/actions/mqtt:a"


@dataclass
class Connection:
    client_id: bytes
    payloads: list[bytes] = field(default_factory=list)


class Handler(socketserver.StreamRequestHandler):
    def packet(self) -> tuple[int, int, bytes]:
        """The type, the flags and the body of the next packet, which must be short."""
        header = self.rfile.read(2)
        if len(header) < 2:
            raise ConnectionResetError
        assert header[1] < 128
        return header[0] >> 4, header[0] & 15, self.rfile.read(header[1])

    def handle(self) -> None:
        with suppress(ConnectionError):
            connection, is_hung = Connection(self.packet()[2][12:]), False
            self.server.connections.append(connection)
            self.wfile.write(wire.packet(wire.CONNACK, 0, b"\0\0"))
            while True:
                kind, flags, body = self.packet()
                if kind == wire.PINGREQ:
                    self.wfile.write(wire.packet(wire.PINGRESP, 0, b""))
                elif kind == wire.PUBLISH and not is_hung:
                    publish = wire.decode(kind, flags, body, wire.V311)
                    connection.payloads.append(publish.payload)
                    if publish.payload == b"closes":
                        return
                    is_hung = publish.payload == b"hangs" and self.server.hangs.is_set()
                    if not is_hung:
                        self.wfile.write(wire.ack(wire.PUBACK, publish.packet_id))


class Target(socketserver.ThreadingTCPServer):
    """An MQTT 3.1.1 broker. The payload `closes` closes a connection, and after `hangs` it answers only pings."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.connections: list[Connection] = []
        self.hangs = threading.Event()
        self.settings = {"server": f"{HOST}:{self.server_address[1]}", "proto_ver": "v4", "pool_size": 2}

    def client_ids(self, payload: bytes) -> list[bytes]:
        """The client ID of each connection that has carried `payload`."""
        return [it.client_id for it in self.connections if payload in it.payloads]


@pytest.fixture
def target() -> Iterator[Target]:
    with Target() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def bridge(site: Broker, settings: dict, options: dict) -> None:
    connector(site, "mqtt", settings)
    action(site, "mqtt", {"topic": "up", "payload": "${payload}"}, options=options)
    rule(site, 'SELECT * FROM "t"', "mqtt:a")
    await_status(site, ACTION)


def pool_ids(site: Broker, target: Target, payload: bytes) -> set[bytes]:
    """Publishes from new clients until both slots of the pool have been used."""

    def uses_both() -> bool:
        with site.client() as client:
            client.publish("t", payload, 1)
        return len(set(target.client_ids(payload))) >= 2

    until(uses_both, "two client IDs", 60)
    return set(target.client_ids(payload))


def test_each_slot_keeps_a_client_id_that_no_other_site_or_probe_uses(
    start: Callable[[], Broker], target: Target
) -> None:
    site, other = start(), start()
    for broker in site, other:
        bridge(broker, target.settings, {})
    ids = pool_ids(site, target, b"first")
    assert ids.isdisjoint(pool_ids(other, target, b"other"))
    other.stop()
    site.stop()
    assert pool_ids(site.start(), target, b"restarted") == ids
    ok(site, "PUT", "/connectors/mqtt:c", target.settings | {"keepalive": "70s", "resource_opts": QUICK})
    assert pool_ids(site, target, b"changed") == ids
    with Target() as probed:
        threading.Thread(target=probed.handle_request, daemon=True).start()
        ok(site, "POST", "/connectors_probe", {"type": "mqtt", "name": "c"} | probed.settings)
        assert probed.connections[0].client_id not in ids


def test_a_hung_connection_is_replaced(broker: Broker, target: Target) -> None:
    target.hangs.set()
    bridge(broker, target.settings, {"request_timeout": "200ms"})
    broker.client("unlucky").publish("t", b"hangs", 1)
    until(lambda: len(target.client_ids(b"hangs")) >= 3, "each attempt has a new connection", 60)
    assert len(set(target.client_ids(b"hangs"))) == 1
    until(lambda: "no progress within 200ms" in broker.log(), "a warning")
    target.hangs.clear()
    await_metrics(broker, ACTION, {"success": 1, "failed": 0})


def test_a_message_that_is_never_acknowledged_does_not_block_other_clients(broker: Broker, target: Target) -> None:
    target.hangs.set()
    options = {"request_timeout": "200ms", "reject_after": "infinity", "inflight_window": 1}
    bridge(broker, target.settings | {"pool_size": 1}, options)
    broker.client("unlucky").publish("t", b"hangs", 1)
    until(lambda: target.client_ids(b"hangs"), "the first attempt", 60)
    broker.client("other").publish("t", b"fine", 1)
    await_metrics(broker, ACTION, {"success": 1, "failed": 0})


def test_a_hung_connection_is_replaced_although_its_messages_expire_first(broker: Broker, target: Target) -> None:
    broker.expect_log("action_failed")
    target.hangs.set()
    bridge(broker, target.settings | {"pool_size": 1}, {"request_ttl": "2s"})
    broker.client("unlucky").publish("t", b"hangs", 1)
    await_metrics(broker, ACTION, {"dropped.expired": 1})
    until(lambda: len(target.connections) > 1, "a new connection", 60)


def test_a_message_for_which_the_target_closes_the_connection_becomes_a_dead_letter(
    broker: Broker, target: Target
) -> None:
    broker.expect_log("action_failed")
    bridge(broker, target.settings, {"reject_after": "100ms"})
    broker.client("device").publish_many([("t", b"closes")] + [("t", b"fine")] * 20)
    await_metrics(broker, ACTION, {"success": 20, "dead_letters": 1})
