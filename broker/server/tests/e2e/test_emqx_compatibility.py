"""`broker.emqx_compatibility`. The expected packets and events are those of EMQX 5.8.9."""

import json
import time
from urllib.parse import quote

import pytest

import bridges
import replicated
import wire
from backends import Http
from bridges import ok
from broker import HOST, until
from raw import DEADLINE
from test_gateway_stomp import Raw, serve

pytestmark = [pytest.mark.skein, pytest.mark.management]

KEY = "broker.emqx_compatibility"
ON = {KEY: True, "node.shards": 2}
ID, TOPIC = "860\r\nforged", "d/1\nforged"
KEPT = {"version": wire.V311, "clean": False}
ACL = """authorization.sources = [{type = file, rules = "allow all publish d/#\\nallow all subscribe #\\ndeny all"}]"""


def exchange(client, sent: bytes, expected: bytes):
    """Compares bytes, because the tests' decoder is strict."""
    client.send(sent)
    while len(client.buffer) < len(expected):
        client.fill(time.monotonic() + DEADLINE)
    assert client.buffer[: len(expected)] == expected
    del client.buffer[: len(expected)]


def publish(payload, qos, packet_id, **more) -> bytes:
    return wire.publish(TOPIC, payload, qos, packet_id, version=wire.V311, **more)


def misbehave(device) -> list[bytes]:
    """Sends each tolerated fault, and returns the payloads that it has published."""
    exchange(device, b"\x80\x07\0\0\0\2x\n\xc1", b"\x90\3\0\0\1")
    exchange(device, b"\xaa\x06\0\0\0\2x\n", b"\xb0\2\0\0")
    exchange(device, publish("dup", 0, None, dup=True) + b"\xc2\0", b"\xd0\0")
    ids = [65535, 0, 0, 0x8000, 0, 1, 2, 3]
    acks = b"".join(wire.ack(wire.PUBACK, it) for it in ids)
    exchange(device, b"".join(publish(str(it), 1, it) for it in ids), acks)
    for payload in "ab":
        exchange(device, publish(payload, 2, 0), b"\x50\2\0\0")
        exchange(device, publish(payload, 2, 0, dup=True), b"\x50\2\0\0")
        exchange(device, b"\x60\2\0\0", b"\x70\2\0\0")
    return [b"dup", *(b"%d" % it for it in ids), b"a", b"b"]


@pytest.mark.config(ON)
def test_malformed_packets_are_answered_and_delivered_once(broker):
    readers = [broker.client(f"r{number}") for number in range(6)]
    for reader in readers:
        reader.subscribe(("d/#", 1))
    sent = misbehave(broker.client(ID, wire.V311, user="u\n"))
    copies = broker.client("copies")
    copies.subscribe((f"copy/{ID}", 1))
    bridges.rule(broker, 'SELECT * FROM "d/#"', bridges.republish("copy/${clientid}", payload="${payload}"))
    misbehave(broker.client(ID, **KEPT))
    assert copies.payloads(len(sent)) == sent
    for reader in readers:
        assert reader.payloads(2 * len(sent)) == sent + sent
    copies.send(wire.publish("a\n\0"))
    copies.expect_disconnect(0x81)


def test_a_line_break_does_not_stall_the_subscriber_of_a_gateway(start):
    broker, port = serve(start, ON | {"mqtt.max_inflight": 1})
    reader = Raw(port)
    assert reader.frame().startswith("CONNECTED")
    assert reader.ask(b"SUBSCRIBE\nid:1\ndestination:d/#\nack:client\nreceipt:r\n\n\0").startswith("RECEIPT")
    device = broker.client()
    for topic in (TOPIC, "d/plain"):
        device.publish(topic, "x", 1)
    assert "destination:d/1\\nforged\n" in reader.frame()


@pytest.mark.stable_cluster
def test_a_cluster_forwards_malformed_packets_and_names(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, {KEY: True})
    replicated.wait_until_serving(nodes)
    readers = [replicated.connect(node, f"r{number}\n") for number, node in enumerate(nodes)]
    for reader in readers:
        reader.subscribe((TOPIC, 1))
    # Two of the nodes are proxies for this session.
    for node in nodes:
        sent = misbehave(node.client(ID, **KEPT))
        for reader in readers:
            assert sorted(reader.payloads(len(sent))) == sorted(sent)


@pytest.mark.config(ON)
def test_stored_names_and_packet_id_0_survive_a_crash_and_the_end_of_the_setting(broker):
    reader = broker.client("reader", **KEPT)
    reader.subscribe((TOPIC, 1))
    reader.disconnect()
    exchange(broker.client(ID, **KEPT), publish("once", 2, 0, retain=True), b"\x50\2\0\0")
    broker.kill()
    broker.start()
    device = broker.client(ID, **KEPT)
    assert device.resumed
    exchange(device, publish("once", 2, 0, retain=True, dup=True), b"\x50\2\0\0")
    exchange(device, b"\x62\2\0\0", b"\x70\2\0\0")
    exchange(device, publish("last", 1, 0), b"\x40\2\0\0")
    broker.terminate()
    broker.settings[KEY] = False
    broker.start()
    reader = broker.client("reader", **KEPT)
    assert reader.payloads(2) == [b"once", b"last"]
    reader.subscribe("d/#")
    assert reader.message().topic == TOPIC
    refused = broker.dial(wire.V311)
    refused.send(wire.connect(wire.V311, ID))
    refused.expect_closed()
    for command in ("clients", "subscriptions", "retained"):
        listed = broker.cli(command, "list").stdout
        assert "\\nforged" in listed and "\nforged" not in listed
    ok(broker, "DELETE", f"/clients/{quote(ID)}")


@pytest.mark.parametrize("source", ["file", "http"])
def test_a_denied_will_is_admitted_and_never_published(start, source):
    if source == "file":
        broker = start(ON | {"authorization.deny_action": "disconnect"}, text=ACL)
    else:
        broker = start(ON)
        answers = {"status\nforged": {"result": "deny"}, "unknown": 500}
        server = Http(lambda it: answers.get(it["t"], {"result": "allow"}))
        request = {"type": "http", "method": "post", "url": server.url(), "body": {"t": "${topic}"}}
        ok(broker, "POST", "/authorization/sources", request)
    broker.expect_log("denied")
    reader = broker.client("reader")
    reader.subscribe("#")
    # A takeover publishes the will before anything that the new connection sends.
    for topic in ("status\nforged", "$SYS/a", "d/will"):
        broker.client(ID, will=wire.Will(topic, b"x", retain=True), **KEPT)
    broker.client(ID).publish("d/end")
    assert [reader.message().topic for _ in range(2)] == ["d/will", "d/end"]
    assert bridges.call(broker, "GET", "/mqtt/retainer/message/%24SYS%2Fa")[0] == 404
    until(lambda: "status\\nforged" in broker.log(), "the denial is logged")
    assert "\nforged" not in broker.log()
    if source == "http":
        # An outage of the backend must not cost a client its will.
        broker.expect_log("backend_")
        broker.client("late", code=0x88, will=wire.Will("unknown", b"x"))


@pytest.mark.config(ON)
def test_a_line_break_crosses_a_bridge_inwards_and_adds_no_http_header(broker):
    broker.expect_log("action_failed|alarm")
    server = Http(lambda _: 204)
    bridges.connector(broker, "http", {"url": server.url()})
    bridges.action(broker, "http", {"headers": {"x-id": "${clientid}"}})
    bridges.rule(broker, 'SELECT * FROM "d/#"', "http:a", name="web")
    bridges.connector(broker, "mqtt", {"server": f"{HOST}:{broker.port}"})
    bridges.source(broker, "mqtt", {"topic": "d/#"})
    bridges.rule(broker, 'SELECT * FROM "$bridges/mqtt:s"', bridges.republish("in/${topic}"))
    until(lambda: ok(broker, "GET", "/subscriptions")["data"], "the source has subscribed")
    reader = broker.client("reader")
    reader.subscribe("in/#")
    for name in (f"{ID}: 1", "plain"):
        broker.client(name).publish(TOPIC, "x", 1)
        assert reader.message().topic == f"in/{TOPIC}"
    bridges.await_metrics(broker, "/actions/http:a", {"failed": 1, "success": 1})
    assert [(it["clientid"], it["topic"]) for _, _, it in server.asked] == [("plain", TOPIC)]
    assert "\nforged" not in broker.log()
    assert {
        'emqx_rule_matched{id="web"} 2',
        'emqx_action_failed{id="http:a"} 1',
        'emqx_connector_status{id="mqtt:c"} 1',
        "emqx_rules_count 2",
    } <= set(broker.get("/api/v5/prometheus/data_integration").splitlines())
    assert broker.metrics()["emqx_subscribers_count"] == 2


@pytest.mark.config({"sys_topics.sys_heartbeat_interval": "1s"})
def test_events_follow_emqx_once_the_setting_is_on(broker):
    watcher = broker.client("watcher")
    watcher.subscribe("$SYS/brokers/+/clients/d/+")

    def events(count):
        return [json.loads(it) for it in watcher.payloads(count)]

    broker.client("d")
    broker.client("d").disconnect(4)
    _, first, _, second = events(4)
    assert (first["reason"], second["reason"]) == ("takenover", "normal")
    assert first["disconnected_at"] * 1000 == first["ts"] and "connected_at" not in first
    assert broker.cli("config", "set", KEY, "true").returncode == 0
    broker.client("d", props={"session_expiry": 60})
    broker.client("d")
    broker.client("d", clean=False).disconnect(4)
    began, ended, _, resumed, _, left = events(6)
    reasons = [it["reason"] for it in (ended, resumed, left)]
    assert reasons == ["discarded", "takenover", "disconnect_with_will_message"]
    assert first["ts"] <= began["connected_at"] == ended["connected_at"] <= ended["disconnected_at"] == ended["ts"]
    shared = {"username": "undefined", "sockport": broker.port, "protocol": "mqtt", "proto_name": "MQTT"}
    assert shared.items() <= began.items() & ended.items() and began["expiry_interval"] == 60_000
    watcher.subscribe("$SYS/brokers/+/uptime")
    until(lambda: watcher.message().payload.isdigit(), "the uptime is a number")
