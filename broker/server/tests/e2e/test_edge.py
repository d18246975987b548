"""Sparkplug certificates, and the examples of the guide for the edge."""

import re

import pytest

import test_gateway_stomp as stomp
import transports
import wire
from broker import HOST, free_port, until
from raw import RawClient
from replicated import client_led_by, connect, form
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.integration]

GUIDE = (transports.ROOT / "broker/docs/guide/edge.md").read_text()
AWARE, NEURON_PAYLOADS, NEURON_RULES, NANOMQ = re.findall(r"```\w+\n(.*?)```", GUIDE, re.DOTALL)
EXAMPLES = dict(re.findall(r"\| `(spBv1.*?)` \| `(.*?)` \|", GUIDE))
CERTIFICATES, BIRTH = "$sparkplug/certificates/", "spBv1.0/g/NBIRTH/n"
NOT_AUTHORIZED = 0x87
RELAY = """rule_engine.rules.relay {
  sql = "SELECT payload AS target FROM \\"relay\\""
  actions = [{ function = republish, args { topic = "${target}", payload = x, qos = 1, retain = true } }]
}
"""


def certificates(client: RawClient, count: int) -> dict[str, bytes]:
    client.subscribe(CERTIFICATES + "#")
    messages = [client.message() for _ in range(count)]
    client.quiet()
    assert all(message.retain for message in messages)
    return {message.topic: message.payload for message in messages}


@pytest.mark.core_case("0")
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_the_last_birth_is_retained_and_outlasts_a_restart(start, qos):
    broker = start({"node.shards": 3}, text=AWARE)
    host, edge = broker.client(), broker.client("edge", wire.V311)
    host.subscribe("#")
    sent = [(topic, b"%d" % number) for topic in (*EXAMPLES, "spBv1.0/plant/NDATA/line1") for number in range(20)]
    sent += [(topic, b"") for topic in EXAMPLES]
    edge.publish_many(sent, qos)
    assert [(it.topic, it.payload) for it in (host.message() for _ in sent)] == sent
    edge.quiet()
    assert broker.terminate() == 0
    broker.start()
    assert certificates(broker.client(), 2) == dict.fromkeys(EXAMPLES.values(), b"19")


def test_by_default_the_topics_are_ordinary(broker):
    client = broker.client()
    client.publish(BIRTH, b"x", 1)
    client.publish(CERTIFICATES + "own", b"x", 1, retain=True)
    assert certificates(client, 1) == {CERTIFICATES + "own": b"x"}


def test_the_option_needs_the_retainer(idle):
    idle.settings |= {"retainer.sparkplug_aware": True, "retainer.enable": False}
    checked = idle.cli("config", "check", str(idle.config_file()))
    assert checked.returncode != 0
    assert "requires `retainer.enable = true`" in checked.stdout + checked.stderr


def test_births_count_whichever_way_they_come(start):
    ports = {kind: free_port() for kind in ("ws", "quic", "stomp")}
    settings = transports.settings("ws", ports["ws"]) | transports.settings("quic", ports["quic"])
    broker = start(settings | {f"{stomp.LISTENER}.bind": f"{HOST}:{ports['stomp']}"}, text=AWARE + RELAY)
    host, client = broker.client(), broker.client()
    host.subscribe(CERTIFICATES + "#")
    for kind in ("ws", "quic"):
        with RawClient((HOST, ports[kind]), kind=kind) as edge:
            edge.connect(kind)
            edge.publish(BIRTH + kind, b"x", 1)
    client.publish("relay", f"{BIRTH}rule".encode(), 1)
    client.publish(f"$delayed/1/{BIRTH}delayed", b"x", 1)
    api(broker, "POST", "/publish", {"topic": BIRTH + "api", "payload": "x"})
    broker.client(will=wire.Will(BIRTH + "will", b"x")).close()
    expected = {CERTIFICATES + BIRTH + way: b"x" for way in (*ports, "rule", "delayed", "api", "will")}
    with RawClient((HOST, ports["stomp"])) as edge:
        edge.send(f"CONNECT\naccept-version:1.2\nhost:h\n\n\0SEND\ndestination:{BIRTH}stomp\n\nx\0".encode())
        host.payloads(len(expected))
    assert certificates(broker.client(), len(expected)) == expected


def test_certificates_stay_under_their_mount_point_and_cannot_be_forged(start):
    port, forged = free_port(), CERTIFICATES + BIRTH
    settings = {"listeners.tcp.sites.bind": f"{HOST}:{port}", "listeners.tcp.sites.mountpoint": "of/${clientid}/"}
    broker = start(settings, text=AWARE + RELAY)
    with RawClient((HOST, port)) as first, RawClient((HOST, port)) as second:
        first.connect("a")
        second.connect("b")
        clients = {b"a": first, b"b": second, b"plain": broker.client()}
        for name, client in clients.items():
            client.publish(BIRTH, name, 1)
        for client in clients.values():
            for topic in (forged, f"of/a/{forged}", f"$delayed/1/{forged}"):
                # Several in one read, as the fast path takes them.
                packets = [wire.publish(topic, b"x", 1, number, number > 2) for number in range(1, 5)]
                client.send(b"".join(packets))
                assert {client.expect(wire.PUBACK).code for _ in packets} == {NOT_AUTHORIZED}
            client.publish("relay", forged.encode(), 1)
        broker.dial().connect("w", NOT_AUTHORIZED, will=wire.Will(forged, retain=True))
        for name, client in clients.items():
            assert certificates(client, 1) == {forged: name}


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_in_a_cluster_every_node_has_each_certificate(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, text=AWARE)
    live = nodes[0].client()
    live.subscribe(CERTIFICATES + "#")
    proxied = connect(nodes[1], client_led_by(nodes, nodes[2]))
    for qos, client in enumerate((nodes[1].client(), proxied, proxied)):
        client.publish(f"{BIRTH}{qos}", b"x", qos)
    expected = {f"{CERTIFICATES}{BIRTH}{qos}": b"x" for qos in range(3)}
    assert {live.message().topic for _ in expected} == expected.keys()
    listing = "/api/v5/mqtt/retainer/messages?topic=%24sparkplug/%23"
    for node in nodes:
        until(lambda node=node: node.get(listing).count(BIRTH) == 3, "they are replicated")
        assert certificates(node.client(), 3) == expected
    live.quiet()


def test_the_rules_for_neuron_publish_each_tag(start):
    broker = start(text=NEURON_RULES)
    application, neuron = broker.client(), broker.client()
    application.subscribe("tags/#")
    for payload in NEURON_PAYLOADS.splitlines():
        neuron.publish("/neuron/mqtt/plc/boiler", payload.encode(), 1)
        message = application.message()
        assert (message.topic, message.payload) == ("tags/plc/boiler/temp", b"71.5")
        application.quiet()


def test_a_client_like_the_bridge_gets_the_commands_of_an_outage(broker):
    client_id, telemetry, commands = re.findall(r'(?:clientid|remote_topic) = "(.*?)"', NANOMQ)
    application, bridge = broker.client(), broker.client(client_id, wire.V311, clean=False)
    application.subscribe((telemetry, 1))
    bridge.subscribe((commands, 1))
    bridge.publish(telemetry, b"up", 1)
    assert application.payloads(1) == [b"up"]
    bridge.reset()
    sent = [b"%d" % number for number in range(100)]
    application.publish_many((commands, payload) for payload in sent)
    assert broker.client(client_id, wire.V311, clean=False).payloads(100) == sent
