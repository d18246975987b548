"""A denial withholds messages and keeps the subscription, and a session is kept for its user."""

import socket
import struct
from itertools import count

import pytest

import replicated
from backends import Http
from bridges import alarms, call, ok
from broker import DEADLINE, HOST, until
from datagrams import gateway
from raw import Timeout
from replicated import PERSISTENT
from streams import declare, fill, numbers, subscriber

pytestmark = [pytest.mark.skein, pytest.mark.access]
NOT_AUTHORIZED = 0x87
LOSS = "messages_dropped|log_throttled|discarded"
ALLOW_ALL = "allow all"
ALICE, BOB = ({"user": name, "password": b"x"} for name in ("alice", "bob"))
SN_CONNECT, SN_CONNACK, SN_PUBLISH, SN_SUBSCRIBE, SN_SUBACK = 0x04, 0x05, 0x0C, 0x12, 0x13


def sources(rules):
    return {"authorization.sources": [{"type": "file", "rules": rules}]}


def accounts(folder):
    (folder / "users").write_text("alice:$plain$x\nbob:$plain$x\n")
    return {"authentication": [{"file": str(folder / "users")}]}


def total(nodes, counter):
    return sum(node.counter(counter) for node in nodes)


def deny(nodes, rules, subscriptions):
    """Adds rules, and waits until they have suspended this many subscriptions."""
    expected = total(nodes, "client.revoked") + subscriptions
    ok(nodes[0], "PUT", "/configs", sources(f"{rules}\n{ALLOW_ALL}"))
    until(lambda: total(nodes, "client.revoked") == expected, "the subscriptions are denied")


def receive_again(writer, topic, reader):
    """Publishes until the subscription continues, and checks that nothing from the time of its denial arrives."""

    def attempt():
        writer.publish(topic, b"again", 1)
        try:
            return reader.message(0.2)
        except Timeout:
            return None

    assert until(attempt, "the subscription continues").payload == b"again"


class Sensor:
    """An MQTT-SN client that uses short topic names."""

    def __init__(self, port):
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.settimeout(DEADLINE)
        self.socket.connect((HOST, port))

    def receive(self):
        datagram = self.socket.recv(100)
        return datagram[1], datagram[2:]

    def ask(self, kind, body):
        self.socket.send(bytes([2 + len(body), kind]) + body)
        return self.receive()

    def connect(self, client_id, clean=False):
        kind, code = self.ask(SN_CONNECT, struct.pack(">BBH", 4 * clean, 1, 60) + client_id.encode())
        assert kind == SN_CONNACK
        return code[0]


@pytest.mark.core
def test_streams_queues_and_groups_lose_nothing_to_a_denied_reader(start):
    broker = start(sources(ALLOW_ALL) | {"node.shards": 2})
    declare(broker)
    declare(broker, "queue", "q")
    filters = ("$stream/s", "$queue/q", "$share/g/t/#")
    reader, consumer, member = (subscriber(broker, each, f"denied-{n}") for n, each in enumerate(filters))
    other = subscriber(broker, filters[2], "other")
    deny([broker], "deny client denied-0,denied-1,denied-2 subscribe t/#", 3)
    fill(broker, 20)
    assert other.payloads(20) == numbers(20)
    for client in (reader, consumer, member):
        client.quiet()
    ok(broker, "PUT", "/configs", sources(ALLOW_ALL))
    assert reader.payloads(20) == numbers(20)
    assert sorted(consumer.payloads(20)) == sorted(numbers(20))
    other.disconnect()
    receive_again(broker.client(), "t/0", member)


@pytest.mark.stable_cluster
def test_a_denial_is_undone_in_a_cluster(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, sources(ALLOW_ALL))
    for node in nodes:
        node.expect_log(LOSS)
    name = replicated.client_led_by(nodes, nodes[2])
    device, worker = replicated.connect(nodes[0], name), replicated.connect(nodes[1], "worker")
    device.subscribe(("commands", 1), ("$share/g/t/#", 1))
    worker.subscribe(("$share/g/t/#", 1))
    deny(nodes, f"deny client {name} subscribe commands,t/#", 2)
    writer = nodes[1].client()
    writer.publish("commands", b"withheld", 1)
    fill(nodes[0], 20)
    assert sorted(worker.payloads(20)) == sorted(numbers(20))
    worker.disconnect()
    until(lambda: not ok(nodes[0], "GET", "/clients/worker")["connected"], "the worker is offline")
    fill(nodes[0], 20, 40)
    assert set(replicated.collect(nodes[1], "worker", 20)) == set(map(str, range(20, 40)))
    device.quiet()
    until(lambda: total(nodes, "messages.discarded.revoked") == 1, "the command is counted")
    until(lambda: any("messages_dropped" in it for it in alarms(nodes[2])), "the loss raises the alarm", 30, 0.2)
    ok(nodes[0], "PUT", "/configs", sources(ALLOW_ALL))
    receive_again(writer, "commands", device)
    writer.publish("t/0", b"shared", 1)
    until(lambda: device.message().payload == b"shared", "it is a member again")


@pytest.mark.cluster
def test_another_account_gets_no_session_on_any_node_or_after_a_failover(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, accounts(tmp_path))
    name = replicated.store_session(nodes[0], "meter", ("commands", 1), **ALICE)
    nodes[1].client(**BOB).publish("commands", b"queued", 1)

    def refuse(node):
        for arguments in (PERSISTENT, PERSISTENT | {"clean": True}, {}):
            node.dial().connect(name, NOT_AUTHORIZED, **BOB, **arguments)

    for node in nodes:
        refuse(node)
    leader = replicated.leader(nodes, name)
    nodes.remove(leader)
    replicated.lose(leader)
    replicated.wait_until_serving(nodes, **BOB)
    for node in nodes:
        refuse(node)
    assert replicated.collect(nodes[0], name, 1, **ALICE) == ["queued"]


def test_a_user_name_may_change_at_each_login(start):
    service, logins = Http(lambda _: {"result": "allow"}), count()
    try:
        authenticator = {"authentication": [{"backend": "http", "http": {"url": service.url()}}]}
        broker = start(authenticator | sources("allow all publish\nallow all subscribe devices/${clientid}"))

        def log_in(client_id, **arguments):
            return broker.client(client_id, user=f"token-{next(logins)}", password=b"x", **arguments)

        with log_in("meter", **PERSISTENT) as device:
            device.subscribe(("devices/meter", 1))
            device.disconnect()
        log_in("service").publish("devices/meter", b"queued", 1)
        broker.kill()
        broker.start()
        assert log_in("meter", **PERSISTENT).payloads(1) == [b"queued"]
        assert log_in("meter", **PERSISTENT).resumed
        assert not log_in("meter").resumed
    finally:
        service.stop()


def test_a_gateway_client_keeps_its_subscription_and_takes_no_session(start, tmp_path):
    settings, port = gateway("mqttsn", {"validate_address": "never"}, listener={"enable_authn": False})
    broker = start(settings | accounts(tmp_path) | sources(ALLOW_ALL))
    broker.client("meter", **ALICE, **PERSISTENT).disconnect()
    sensor = Sensor(port)
    with sensor.socket:
        assert sensor.connect("meter") != 0
        assert sensor.connect("meter", clean=True) != 0
        assert broker.client("meter", **ALICE, **PERSISTENT).resumed
        assert sensor.connect("sensor") == 0
        assert sensor.ask(SN_SUBSCRIBE, b"\x02\x00\x01ab")[0] == SN_SUBACK
        deny([broker], "deny client sensor subscribe ab", 1)
        writer = broker.client(**BOB)
        writer.publish("ab", b"withheld", 1)
        ok(broker, "PUT", "/configs", sources(ALLOW_ALL))
        until(lambda: writer.publish("ab", b"again", 1) and broker.counter("messages.delivered"), "it continues")
        kind, body = sensor.receive()
        assert (kind, body[5:]) == (SN_PUBLISH, b"again")


def test_the_api_gives_a_persistent_session_no_denied_subscription(start):
    broker = start(sources(f"deny all subscribe secret\n{ALLOW_ALL}"))
    client = broker.client("c", **PERSISTENT)
    for _ in ("connected", "offline"):
        status, problem = call(broker, "POST", "/clients/c/subscribe", {"topic": "secret", "qos": 1})
        assert status == 400 and "deny all subscribe secret" in problem["message"]
        ok(broker, "POST", "/clients/c/subscribe", {"topic": "public", "qos": 1})
        client.close()
        until(lambda: not ok(broker, "GET", "/clients/c")["connected"], "the client is offline")
