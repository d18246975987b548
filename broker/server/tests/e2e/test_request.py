"""Requests that wait for a device's reply, and subscriptions, through the API and the command line."""

import base64
import json
import socket
import subprocess
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from urllib.parse import quote

import pytest

import wire
from bridges import call, ok
from broker import HOST, binary, until
from replicated import form
from reservations import free_port
from test_api import api, run
from test_cluster_management import stream
from test_secrets import make_key

pytestmark = [pytest.mark.skein, pytest.mark.management]

COMMANDS, REPLIES = "devices/d/commands", "devices/d/replies"
REQUEST = {"topic": COMMANDS, "payload": "ping", "timeout": "5m"}
STORED = {"session_expiry": 600}
CONFINED = {
    "node.shards": 2,
    "authorization.sources": [{"type": "built_in_database"}],
    "authorization.no_match": "deny",
}


@pytest.fixture
def cleanup():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def send(cleanup):
    """Sends a request without waiting for its response."""

    def one(broker, key=None, **fields):
        key = key or (broker.folder / "data/api.key").read_text().strip()
        login = base64.b64encode(key.encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        connection = cleanup.enter_context(closing(HTTPConnection(HOST, broker.api_port, timeout=60)))
        connection.request("POST", "/api/v5/request", json.dumps(REQUEST | fields), headers)
        return connection

    return one


@pytest.fixture
def spawn(cleanup):
    """Starts a command without waiting for its end."""

    def one(broker, *arguments):
        command = [binary(), *arguments, "--config", broker.folder / "skein.conf"]
        process = cleanup.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        cleanup.callback(process.kill)
        return process

    return one


def result(connection):
    """The payload of the reply, or the code of the error."""
    body = json.load(connection.getresponse())
    return body.get("code") or body["payload"]


def device_of(broker, version=wire.V5, **arguments):
    device = broker.client("d", version, **arguments)
    assert device.subscribe((COMMANDS, 1)).code == 1
    return device


def echo(device, command):
    props = {"correlation_data": command.get("correlation_data")}
    device.publish(command.get("response_topic"), command.payload, props=props)


def api_clients(broker):
    rows = ok(broker, "GET", "/clients")["data"]
    return [row["clientid"] for row in rows if row["clientid"].startswith("skein-api-")]


def confine(broker):
    run(broker, "acl", "add", "allow all publish,subscribe devices/${clientid}/#")


@pytest.mark.core
@pytest.mark.config(CONFINED)
def test_a_confined_device_replies(broker, spawn):
    confine(broker)
    device = device_of(broker)
    process = spawn(broker, "request", COMMANDS, "ping", "--timeout", "1m")
    command = device.message()
    assert (command.payload, command.qos) == (b"ping", 1)
    # A change of the ACL checks all subscriptions again.
    run(broker, "acl", "add", "deny all subscribe #")
    device.publish(command.get("response_topic"), b"\xffpong")
    assert (process.communicate(timeout=60), process.returncode) == ((b"\xffpong\n", b""), 0)
    assert broker.client("skein-api-0", user="api:local").subscribe((REPLIES, 0)).code == 0x87


@pytest.mark.config({"auto_subscribe.topics": [{"topic": "news"}]})
def test_retained_unrelated_and_late_messages_are_not_the_reply(broker, send):
    device = device_of(broker)
    device.unsubscribe("news")
    device.publish(REPLIES, "stale", 1, retain=True)
    request = send(broker, response_topic=REPLIES)
    device.message()
    device.publish("news", "unrelated", 1)
    device.publish(REPLIES, "late", 1, props={"correlation_data": b"earlier"})
    device.publish(REPLIES, "fresh", 1, retain=True)
    assert result(request) == "fresh"


@pytest.mark.config({"node.shards": 2})
def test_concurrent_requests_to_an_mqtt_3_device_get_their_own_replies(broker, send):
    device = device_of(broker, wire.V311)
    payloads = [json.dumps({"id": number}) for number in range(8)]
    requests = [send(broker, payload=each, response_topic=REPLIES) for each in payloads]
    for _ in payloads:
        device.publish(REPLIES, device.message().payload)
    assert [result(each) for each in requests] == payloads

    requests = []
    for payload in payloads:
        requests.append(send(broker, payload=payload, response_topic=REPLIES, correlation_field="id"))
        assert device.message().payload == payload.encode()
    for payload in ["not JSON", *reversed(payloads)]:
        device.publish(REPLIES, payload)
    assert [result(each) for each in requests] == payloads


@pytest.mark.config({"node.shards": 2})
def test_waiting_requests_are_bounded_and_end_when_the_caller_disconnects(broker, send):
    device = device_of(broker)
    requests, commands = [], []
    for number in range(64):
        requests.append(send(broker, payload=str(number)))
        commands.append(device.message())
    assert result(send(broker)) == "TOO_MANY_REQUESTS"
    requests.pop().close()
    until(lambda: len(api_clients(broker)) == 63, "the abandoned request ends")
    assert result(send(broker, topic="nobody")) == "NO_SUBSCRIBERS"
    for command in reversed(commands):
        echo(device, command)
    assert [result(each) for each in requests] == [str(number) for number in range(63)]
    until(lambda: not api_clients(broker), "no session is left")


def test_idle_connections_evict_no_waiting_request_or_subscription(broker, send, cleanup):
    device = device_of(broker)
    lines = cleanup.enter_context(stream(broker, "/subscribe?topic=a"))
    request = send(broker)
    command = device.message()
    idle = [cleanup.enter_context(socket.create_connection((HOST, broker.api_port), 60)) for _ in range(129)]
    assert idle[0].recv(1) == b"", "the oldest idle connection is closed"
    echo(device, command)
    assert result(request) == "ping"
    device.publish("a", "news")
    assert json.loads(lines.readline())["payload"] == "news"


@pytest.mark.config({"listeners.tcp.default.mqtt_versions": ["3.1.1"]})
def test_a_request_uses_a_listener_that_allows_mqtt_5(broker, send):
    status, problem = call(broker, "POST", "/request", REQUEST)
    assert status == 503 and "`mqtt_versions`" in problem["message"], problem
    ok(broker, "PUT", "/configs", {"listeners.tcp.other.bind": f"{HOST}:{free_port()}"})
    device = device_of(broker, wire.V311)
    request = send(broker, response_topic=REPLIES)
    device.publish(REPLIES, device.message().payload)
    assert result(request) == "ping"


def test_a_command_waits_for_an_offline_device_until_its_timeout(broker, send):
    for qos in (1, 2):
        assert result(send(broker, qos=qos)) == "NO_SUBSCRIBERS"
    device_of(broker, props=STORED).disconnect()
    until(lambda: not ok(broker, "GET", "/clients/d")["connected"], "the device is offline")
    request = send(broker)
    until(lambda: ok(broker, "GET", "/clients/d")["mqueue_len"] == 1, "the command is queued")
    device = broker.client("d", clean=False, props=STORED)
    command = device.message()
    assert 0 < command.get("message_expiry") <= 300
    echo(device, command)
    assert result(request) == "ping"
    # On a busy machine, the time can run out before the command is sent.
    until(lambda: result(send(broker, timeout="300ms")) == "REPLY_TIMEOUT", "a silent device times out", 60)


def test_a_rule_can_forward_a_request_that_has_no_subscriber(broker, send):
    republish = {"function": "republish", "args": {"topic": COMMANDS, "payload": "${payload}"}}
    ok(broker, "POST", "/rules", {"id": "r", "sql": 'SELECT * FROM "remote"', "actions": [republish]})
    device = device_of(broker)
    request = send(broker, topic="remote", response_topic=REPLIES)
    device.publish(REPLIES, device.message().payload)
    assert result(request) == "ping"


def test_only_a_key_that_may_read_gets_messages(broker, send):
    denied = [{"role": "publisher"}, {"role": "viewer"}, {"role": "administrator", "scopes": ["publish"]}]
    for number, rights in enumerate(denied):
        key = make_key(broker, f"k{number}", **rights)
        assert result(send(broker, key)) == "API_KEY_NOT_ALLOW"
        assert api(broker, "GET", "/subscribe?topic=a&duration=0", key=key)[0] == 403
    reader = make_key(broker, "reader", role="administrator", scopes=["connections"])
    assert result(send(broker, reader)) == "API_KEY_NOT_ALLOW"
    assert api(broker, "GET", "/subscribe?topic=a&duration=0", key=reader)[0] == 200


def test_a_revoked_key_gets_no_more_messages(broker, send, spawn, tmp_path):
    key = make_key(broker, "app", role="administrator", scopes=["connections", "publish"])
    (tmp_path / "key").write_text(key)
    process = spawn(broker, "subscribe", "a", "--key", tmp_path / "key")
    assert process.stderr.readline() == b"Subscribed to a\n"
    device = device_of(broker)
    request = send(broker, key)
    command = device.message()
    ok(broker, "DELETE", "/api_key/app")
    echo(device, command)
    assert result(request) == "BAD_API_KEY_OR_SECRET"
    assert b"revoked" in process.communicate(timeout=60)[1] and process.returncode == 1


def test_invalid_input_is_refused_with_its_cause(broker):
    for field, value, cause in [
        ("topic", "a/#", "`topic`"),
        ("topic", "a\x86", "control character"),
        ("topic", "$SYS/a", "reserved"),
        ("response_topic", "#", "`response_topic`"),
        ("response_topic", "$queue/jobs", "queue"),
        ("timeout", "10", "unit"),
        ("timeout", "6m", "5m"),
        ("correlation_field", "id", "JSON"),
        ("payload", "x" * (2 << 20), "limit"),
    ]:
        status, problem = call(broker, "POST", "/request", REQUEST | {field: value})
        assert status == 400 and cause in problem["message"], problem
    for topic in ("a#", "a\x86", "$share/g/a", "$stream/s"):
        assert call(broker, "GET", f"/subscribe?topic={quote(topic)}")[0] == 400


@pytest.mark.config(CONFINED)
def test_subscribe_prints_messages_until_its_count_or_timeout(broker, spawn):
    confine(broker)
    device = broker.client("d")
    device.publish("devices/d/state", "on", 1, retain=True)
    process = spawn(broker, "subscribe", "devices/#", "--count", "2")
    assert process.stdout.readline() == b"devices/d/state on\n"
    device.publish("devices/d/log", "x" * 100_000)
    assert process.communicate(timeout=60) == (b"devices/d/log " + b"x" * 100_000 + b"\n", b"Subscribed to devices/#\n")
    assert process.returncode == 0
    until(lambda: not api_clients(broker), "the session ends")
    assert spawn(broker, "subscribe", "a", "--timeout", "1ms").wait(60) == 0
    assert spawn(broker, "subscribe", "a", "--timeout", "1ms", "--count", "1").wait(60) == 1


def test_subscriptions_are_bounded_and_can_be_kicked(broker, cleanup):
    streams = [cleanup.enter_context(stream(broker, "/subscribe?topic=a")) for _ in range(16)]
    assert call(broker, "GET", "/subscribe?topic=a")[0] == 429
    ok(broker, "POST", "/clients/kickout/bulk", api_clients(broker))
    assert all("AdministrativeAction" in json.load(each)["message"] for each in streams)
    assert call(broker, "GET", "/subscribe?topic=a&duration=0")[0] == 200


@pytest.mark.stable_cluster
def test_in_a_cluster_every_node_gets_the_reply(start, tmp_path, idle, send):
    nodes = form(start, tmp_path, idle)
    # A stored subscription is in force on all nodes at SUBACK.
    device = device_of(nodes[1], props=STORED)
    repeated = []
    for number, node in enumerate(nodes * 10):
        request = send(node, payload=str(number))
        while (command := device.message()).payload != b"%d" % number:
            assert int(command.payload) < number
            repeated.append(command.payload)
        echo(device, command)
        assert result(request) == str(number)
    # A node that has given up partitions retransmits unconfirmed QoS 1 messages, even after the cluster is balanced.
    assert len(set(repeated)) == len(repeated) <= len(nodes)
    device.publish("state", "retained", 1, retain=True)
    until(lambda: call(nodes[0], "GET", "/mqtt/retainer/message/state")[0] == 200, "it is replicated")
    with stream(nodes[0], "/subscribe?topic=state&qos=1") as lines:
        assert json.loads(lines.readline())["payload"] == "retained"
        device.publish("state", "live", 1)
        assert json.loads(lines.readline())["payload"] == "live"
