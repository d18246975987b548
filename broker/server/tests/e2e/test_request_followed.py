"""Commands to sleeping devices, and withdrawing queued messages."""

import json
import urllib.error
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import wire
from bridges import call, ok
from broker import Broker, until
from replicated import PERSISTENT, client_led_by, connect, form, leader, lose, store_session, wait_until_replicated

pytestmark = [pytest.mark.skein, pytest.mark.management]

TOPIC = "devices/d/commands"
QUEUE = "/clients/d/mqueue_messages"
ISOLATED = {
    "authentication": [{"backend": "built_in_database"}],
    "tenants.attribute": "tenant",
    "tenants.isolate": True,
}


def send(broker, payload, **fields):
    command = ok(broker, "POST", "/request", {"topic": TOPIC, "payload": payload, "wait": False} | fields)
    assert (command["state"], command["clientid"]) == ("queued", "d")
    return command["id"]


def becomes(broker, command, state):
    """Waits for the state, and returns the command."""

    def current():
        answer = call(broker, "GET", f"/request/{command}")[1]
        return answer.get("state") == state and answer

    return until(current, f"the command is {state}", 30)


def sleep(broker, *filters, client="d"):
    store_session(broker, client, *(filters or [(TOPIC, 1)]))
    until(lambda: call(broker, "GET", f"/clients/{client}")[1].get("connected") is False, "the client is offline")


def run(broker, *arguments):
    done = broker.cli(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def crash(broker):
    broker.kill()
    broker.start()


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_a_command_is_followed_across_a_crash(broker):
    sleep(broker)
    # Its acknowledgements are not the device's.
    archive = connect(broker, "archive")
    archive.subscribe(("devices/+/commands", 1))
    opening = run(broker, "request", TOPIC, "open", "--expiry", "12h").strip()
    withdrawn, expired, last = send(broker, "no"), send(broker, "late", expiry="1s"), send(broker, "close")
    assert [archive.message().payload for _ in range(4)] == [b"open", b"no", b"late", b"close"]
    becomes(broker, expired, "expired")
    assert [it["msgid"] for it in ok(broker, "GET", QUEUE)["data"]] == [opening, withdrawn, last]
    assert ok(broker, "GET", "/clients/d")["mqueue_len"] == 3
    assert call(broker, "DELETE", f"/request/{expired}")[1]["code"] == "NOT_QUEUED"

    crash(broker)
    assert run(broker, "request", "--status", opening) == "queued\n"
    run(broker, "request", "--withdraw", withdrawn)
    becomes(broker, withdrawn, "withdrawn")
    ok(broker, "DELETE", f"/request/{withdrawn}")

    device = connect(broker, "d")
    commands = [device.expect(wire.PUBLISH) for _ in range(2)]
    assert [it.payload for it in commands] == [b"open", b"close"]
    becomes(broker, opening, "sent")
    assert call(broker, "DELETE", f"{QUEUE}/{opening}")[0] == 409
    for command in commands:
        device.acknowledge(command)
    becomes(broker, opening, "delivered")
    device.publish(commands[0].get("response_topic"), "opened", 1)
    assert run(broker, "request", "--status", opening) == "answered\nopened\n"
    becomes(broker, last, "delivered")

    # A clean stop, because nothing confirms that a receipt is durable.
    assert broker.terminate() == 0
    broker.start()
    states = [ok(broker, "GET", f"/request/{it}")["state"] for it in (opening, withdrawn, expired, last)]
    assert states == ["answered", "withdrawn", "expired", "delivered"]


def test_an_mqtt_3_device_answers_by_a_field_and_a_clean_start_drops_a_command(broker):
    device = broker.client("d", wire.V311, clean=False)
    device.subscribe((TOPIC, 2))
    fields = {"response_topic": "replies", "correlation_field": "id", "qos": 2}
    first, second = (send(broker, json.dumps({"id": number}), **fields) for number in (1, 2))
    for command in [device.expect(wire.PUBLISH) for _ in range(2)]:
        device.acknowledge(command)
    broker.client("relay").publish("replies", '{"id": 2}', 1)
    assert becomes(broker, second, "answered")["reply"]["payload"] == '{"id": 2}'
    assert "replies" not in [it["topic"] for it in ok(broker, "GET", f"/clients/skein-request-{second}/subscriptions")]
    assert becomes(broker, second, "answered")["reply"]["payload"] == '{"id": 2}'
    becomes(broker, first, "delivered")
    device.close()
    until(lambda: not ok(broker, "GET", "/clients/d")["connected"], "the device is offline")
    lost = send(broker, "open")
    broker.client("d")
    becomes(broker, lost, "dropped")


def test_one_of_equal_messages_is_withdrawn_and_the_others_keep_their_properties(broker):
    sleep(broker)
    publisher = broker.client("p")
    for payload in ("open", "close", "open"):
        publisher.publish(TOPIC, payload, 1, props={"content_type": "text"})
    published = ok(broker, "POST", "/publish", {"topic": TOPIC, "payload": "ring", "qos": 1})["id"]
    ids = [line.split()[0] for line in run(broker, "clients", "queue", "d").splitlines()[1:]]
    assert len(set(ids)) == 4 and ids[3] == published
    crash(broker)
    run(broker, "clients", "queue", "d", "--withdraw", ids[2])
    ok(broker, "DELETE", f"{QUEUE}/{published}")
    assert call(broker, "DELETE", f"{QUEUE}/{published}")[0] == 404
    assert ok(broker, "GET", "/clients/d")["mqueue_len"] == 2
    device = connect(broker, "d")
    messages = [device.message() for _ in range(2)]
    assert [(it.payload, it.get("content_type")) for it in messages] == [(b"open", "text"), (b"close", "text")]
    device.quiet()


def test_a_command_that_cannot_be_followed_is_refused_and_leaves_nothing(broker):
    request = {"topic": TOPIC, "payload": "open", "expiry": "1h"}
    broker.client("clean").subscribe((TOPIC, 1))
    assert call(broker, "POST", "/request", request)[1]["code"] == "NO_SUBSCRIBERS"
    sleep(broker)
    sleep(broker, client="twin")
    for fields, cause in [
        ({}, "`clientid`"),
        ({"expiry": "31d"}, "`expiry`"),
        ({"timeout": "1s"}, "`timeout`"),
        ({"qos": 0}, "`qos`"),
        ({"response_topic": "replies"}, "`correlation_field`"),
        ({"expiry": None, "clientid": "d"}, "`clientid` needs"),
    ]:
        status, problem = call(broker, "POST", "/request", request | fields)
        assert status == 400 and cause in problem["message"], problem
    assert {it["clientid"]: it["mqueue_len"] for it in ok(broker, "GET", "/clients")["data"]} == dict.fromkeys(
        ["clean", "d", "twin"], 0
    )
    assert [call(broker, "GET", f"/request/{it}")[0] for it in ("x", "ab")] == [404, 404]
    send(broker, "open", clientid="d")


@pytest.mark.config(ISOLATED)
def test_a_tenant_follows_and_withdraws_only_its_own_commands(broker):
    def ask(tenant, method, path, body=None):
        try:
            return json.loads(broker.ask(method, f"/api/v5{path}", body, keys[tenant]) or "null")
        except urllib.error.HTTPError as error:
            return error.code

    keys, logins = {}, {}
    for tenant in ("acme", "globex"):
        keys[tenant] = f"{tenant}:" + ok(broker, "POST", "/api_key", {"name": tenant, "tenant": tenant})["api_secret"]
        (device,) = ask(tenant, "POST", "/devices", {"ids": ["d"]})["data"]
        logins[tenant] = {"user": device["username"], "password": device["password"].encode()}
        store_session(broker, "d", (TOPIC, 1), **logins[tenant])
        until(lambda tenant=tenant: not ask(tenant, "GET", "/clients/d")["connected"], "the device is offline")
    request = {"topic": TOPIC, "payload": "open", "expiry": "1h"}
    first, second = (ask("acme", "POST", "/request", request)["id"] for _ in range(2))
    for method, path in [("GET", "/request"), ("DELETE", "/request"), ("DELETE", QUEUE)]:
        assert ask("globex", method, f"{path}/{first}") == 404
    assert ask("globex", "GET", f"{QUEUE}/{first}") == {"state": "absent"}
    assert ask("globex", "POST", "/request", request | {"clientid": "tenant:acme:d"}) == 404
    assert ask("acme", "DELETE", f"/request/{first}") is None
    assert ok(broker, "GET", f"/request/{first}?tenant=acme")["state"] == "withdrawn"
    # The device leaves four sessions free, so there is room for two commands.
    ok(broker, "PUT", "/tenants/acme", {"limits": {"max_sessions": 5}})
    third = ask("acme", "POST", "/request", request)["id"]
    assert ask("acme", "GET", f"/request/{first}") == 404
    assert ask("acme", "POST", "/request", request) == 429
    (new,) = ask("acme", "POST", "/devices", {"ids": ["new"]})["data"]
    broker.client("new", user=new["username"], password=new["password"].encode())
    assert ask("acme", "DELETE", f"/request/{third}") is None
    device = broker.client("d", **PERSISTENT, **logins["acme"])
    device.publish(device.message().get("response_topic"), "opened", 1)
    command = ask("acme", "GET", f"/request/{second}")
    assert (command["clientid"], command["topic"], command["reply"]["payload"]) == ("d", TOPIC, "opened")
    assert command["reply"]["topic"].startswith(f"{TOPIC}/reply/")


@pytest.mark.cluster
def test_in_a_cluster_commands_outlive_the_node_of_their_device(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    sleep(nodes[0])
    commands = [send(node, str(number)) for number, node in enumerate(nodes * 2)]
    for node, command in zip(nodes, commands, strict=False):
        assert {ok(it, "GET", f"/request/{command}")["state"] for it in nodes} == {"queued"}
        ok(node, "DELETE", f"/request/{command}")
        becomes(node, command, "withdrawn")
    wait_until_replicated(nodes)
    lost = leader(nodes, "d")
    nodes.remove(lost)
    lose(lost)
    becomes(nodes[0], commands[3], "queued")
    until(lambda: call(nodes[1], "DELETE", f"/request/{commands[3]}")[0] == 200, "it is withdrawn", 30)
    for command in commands[4:]:
        becomes(nodes[0], command, "queued")
    device = connect(nodes[0], "d")
    received = [device.message() for _ in range(2)]
    assert [it.payload for it in received] == [b"4", b"5"]
    device.publish(received[1].get("response_topic"), "done", 1)
    for command, state in zip(commands, ["withdrawn"] * 4 + ["delivered", "answered"], strict=True):
        for node in nodes:
            becomes(node, command, state)


@pytest.mark.cluster
@pytest.mark.parametrize("loses_device", [pytest.param(False, marks=pytest.mark.variant), True])
def test_commands_wait_for_the_leaders_of_their_session_and_device(
    start: Callable[..., Broker], tmp_path: Path, idle: Broker, loses_device: bool
) -> None:
    nodes = form(start, tmp_path, idle, {"cluster.session_wait": "25s"})
    sleep(nodes[0])
    home = leader(nodes, "d")
    asked, other = (node for node in nodes if node is not home)
    lose(home if loses_device else other)
    # A third of their sessions belong to the lost node's partitions.
    payloads = [str(number) for number in range(24)]
    with ThreadPoolExecutor(len(payloads)) as pool:
        commands = list(pool.map(lambda payload: send(asked, payload), payloads))
    for command in commands:
        becomes(asked, command, "queued")
    assert ok(asked, "GET", "/clients/d")["mqueue_len"] == len(payloads)


@pytest.mark.variant
@pytest.mark.cluster
def test_commands_are_found_during_a_failover(start: Callable[..., Broker], tmp_path: Path, idle: Broker) -> None:
    # A request that waited for this long would time out.
    nodes = form(start, tmp_path, idle, {"cluster.session_wait": "10m"})
    sleep(nodes[0])
    home = leader(nodes, "d")
    asked = next(node for node in nodes if node is not home)
    # It must not be taken for the device while no node has that.
    sleep(asked, ("devices/d/#", 1), client=client_led_by(nodes, asked))
    commands = [send(asked, str(number)) for number in range(24)]
    wait_until_replicated(nodes)
    lose(home)
    with ThreadPoolExecutor(len(commands) + 1) as pool:
        sent = pool.submit(send, asked, "new")
        shown = pool.map(lambda it: ok(asked, "GET", f"/request/{it}")["state"], commands[:12])
        withdrawn = pool.map(lambda it: call(asked, "DELETE", f"/request/{it}"), commands[12:])
    assert list(shown) == ["queued"] * 12
    assert list(withdrawn) == [(200, None)] * 12
    becomes(asked, sent.result(), "queued")
    for method in "GET", "DELETE":
        assert [call(asked, method, f"/request/{it}")[0] for it in ("x", "ab")] == [404, 404]
    for fields in {}, {"clientid": "d"}:
        request = {"topic": "nobody", "payload": "open", "wait": False} | fields
        assert call(asked, "POST", "/request", request)[1]["code"] == "NO_SUBSCRIBERS"


def test_a_command_that_a_limit_refuses_names_the_cause(start: Callable[..., Broker]) -> None:
    broker = start({"mqtt.max_subscriptions": 1})
    sleep(broker)
    status, answer = call(broker, "POST", "/request", {"topic": TOPIC, "payload": "open", "wait": False})
    assert status == 503
    assert answer["message"].startswith("the command was not sent: the limits on subscriptions")
    assert ok(broker, "GET", "/clients/d")["mqueue_len"] == 0
