"""Offline sessions, and imports of sessions and messages, through the API."""

import base64
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import replicated
from bridges import call, ok
from broker import Broker, until
from replicated import PERSISTENT

pytestmark = [pytest.mark.skein, pytest.mark.storage]

TWO_SHARDS = {"node.shards": 2}


def message(topic, payload):
    return {"topic": topic, "payload": payload, "qos": 1}


def session(topic, payloads=(), **more):
    return {
        "username": "ann",
        "expiry_interval": 2**32 - 1,
        "disconnected_at": "2020-01-01T00:00:00.125+00:00",
        "subscriptions": [{"topic": topic, "qos": 1}],
        "messages": [message(topic, payload) for payload in payloads],
    } | more


def store(broker, name, payloads=(), **more):
    answer = ok(broker, "PUT", f"/clients/{name}/session", session(name, payloads, **more))
    return answer["result"], answer["messages_added"], answer["messages_refused"]


def leave(broker, client, name):
    client.disconnect()
    until(lambda: not ok(broker, "GET", f"/clients/{name}")["connected"], "the client is offline")


def crash(broker):
    broker.kill()
    broker.start()


def listed(broker, kind):
    rows = ok(broker, "GET", f"/mqtt/{kind}/messages?payload=true")["data"]
    return {row["topic"]: base64.b64decode(row["payload"]).decode() for row in rows}


@pytest.mark.config(TWO_SHARDS)
def test_an_import_is_repeatable_and_never_replaces_a_session_of_the_client(broker):
    ok(broker, "POST", "/publish", message("c", "retained") | {"retain": True})
    assert store(broker, "c", "x", disconnected_at="2019-01-01T00:00:00Z") == ("created", 1, 0)
    assert store(broker, "c", "aab") == ("created", 3, 0)
    ok(broker, "POST", "/publish", message("c", "c"))
    crash(broker)
    with ThreadPoolExecutor(4) as pool:
        results = sorted(pool.map(lambda _: store(broker, "c", "aabca"), range(4)))
    assert results == [("updated", 0, 0)] * 3 + [("updated", 1, 0)]
    shown = ok(broker, "GET", "/clients/c")
    assert (shown["imported"], shown["username"]) == (True, "ann")
    client = broker.client("c", **PERSISTENT)
    assert client.resumed and b"".join(client.payloads(5)) == b"aabca"
    assert store(broker, "c", "z") == ("kept", 0, 0)
    client.quiet()
    leave(broker, client, "c")
    assert store(broker, "c", "z") == ("kept", 0, 0)
    crash(broker)
    assert store(broker, "c", "z") == ("kept", 0, 0)


@pytest.mark.config({"mqtt.max_mqueue_len": 5000})
def test_an_import_reports_what_it_refuses(broker):
    payloads = [f"{number:0300}" for number in range(5002)]
    assert store(broker, "c", payloads) == ("created", 5000, 2)
    assert store(broker, "c", payloads) == ("updated", 0, 2)
    client = broker.client("c", **PERSISTENT)
    assert [int(it) for it in client.payloads(5000)] == list(range(5000))
    assert store(broker, "old", "a", expiry_interval=60) == ("expired", 0, 0)
    for wrong in ({"expiry_interval": 0}, {"disconnected_at": "2999-01-01T00:00:00Z"}, {"username": "\0"}):
        status, answer = call(broker, "PUT", "/clients/d/session", session("d", **wrong))
        assert status == 400 and next(iter(wrong)) in answer["message"]
    long = "x" * 65536
    for wrong in ({"username": long}, {"messages": [message("d", "") | {"properties": {"content_type": long}}]}):
        assert "65535 bytes" in call(broker, "PUT", "/clients/d/session", session("d", **wrong))[1]["message"]
    ok(broker, "PUT", "/mqtt/delayed", {"enable": False})
    assert "delayed.enable" in call(broker, "POST", "/publish", message("$delayed/1/a", "x"))[1]["message"]
    assert call(broker, "PUT", "/clients/%00d/session", session("d"))[0] == 400
    assert ok(broker, "GET", "/clients?conn_state=disconnected")["data"] == []
    assert ok(broker, "PUT", "/clients/d/session", session("#/a"))["subscriptions_refused"] == ["#/a"]


def test_the_acl_applies_when_an_imported_session_is_resumed(broker):
    broker.expect_log("denied")
    ok(broker, "POST", "/authorization/sources", {"type": "file", "rules": "allow all subscribe open"})
    topics = ("secret", "open")
    store(
        broker,
        "c",
        subscriptions=[{"topic": it, "qos": 1} for it in topics],
        messages=[message(it, it) for it in topics],
    )
    client = broker.client("c", user="ann", **PERSISTENT)
    assert client.payloads(1) == [b"open"]
    assert {row["topic"] for row in ok(broker, "GET", "/clients/c/subscriptions")} == set(topics)


def test_an_import_needs_the_right_to_publish_and_viewers_list_no_payloads(broker):
    def key(name, **fields):
        return name + ":" + ok(broker, "POST", "/api_key", {"name": name} | fields)["api_secret"]

    scoped, viewer = key("scoped", role="administrator", scopes=["connections"]), key("viewer", role="viewer")
    for method, path, body, pair in [
        ("PUT", "/clients/c/session", session("c"), scoped),
        ("POST", "/mqtt/retainer/import", [message("a", "x")], scoped),
        ("GET", "/mqtt/retainer/messages?payload=true", None, viewer),
        ("GET", "/mqtt/delayed/messages?payload=true", None, viewer),
    ]:
        with pytest.raises(OSError, match="403"):
            broker.ask(method, "/api/v5" + path, body, key=pair)


@pytest.mark.config(TWO_SHARDS | {"listeners.tcp.default.mountpoint": "m/"})
def test_an_offline_session_is_subscribed_below_its_mount_point(broker):
    client = broker.client("c", **PERSISTENT)
    client.subscribe(("old", 1))
    connected_at = ok(broker, "GET", "/clients/c")["connected_at"]
    leave(broker, client, "c")
    for row in (ok(broker, "GET", "/clients/c"), *ok(broker, "GET", "/clients")["data"]):
        assert (row["connected_at"], row["ip_address"]) == (connected_at, "127.0.0.1")
    for topic in ("new/#", "$share/g/jobs"):
        assert ok(broker, "POST", "/clients/c/subscribe", {"topic": topic, "qos": 1})["qos"] == 1
    assert call(broker, "POST", "/clients/c/subscribe", {"topic": "#/a"})[0] == 400
    ok(broker, "POST", "/publish", message("m/new/1", "new"))
    ok(broker, "POST", "/clients/c/unsubscribe", {"topic": "old"})
    crash(broker)
    for topic in ("old", "jobs"):
        ok(broker, "POST", "/publish", message(f"m/{topic}", topic))
    assert broker.client("c", **PERSISTENT).payloads(2) == [b"new", b"jobs"]


@pytest.mark.config(TWO_SHARDS)
def test_imported_messages_are_durable_and_reach_no_rule_or_subscriber(broker):
    watcher = broker.client("watcher")
    watcher.subscribe(("#", 1))
    sql = 'SELECT * FROM "#", "$delayed/#", "$events/session_subscribed"'
    ok(broker, "POST", "/rules", {"id": "all", "sql": sql, "actions": []})
    path = "/mqtt/retainer/import"
    assert ok(broker, "POST", path, [message(it, "1") for it in "abcdef"])["stored"] == 6
    answer = ok(broker, "POST", path, [message(it, "2") for it in "ag#"])
    assert (answer["stored"], answer["kept"], [it["topic"] for it in answer["failed"]]) == (1, 1, ["#"])
    assert ok(broker, "POST", path + "?overwrite=true", [message("b", "3"), message("c", "")])["stored"] == 2
    store(broker, "s", "x")
    ok(broker, "POST", "/publish/bulk", [message("$delayed/3600/later", "x"), message("$delayed/0/now", "due")])
    assert watcher.payloads(1) == [b"due"]
    assert until(lambda: ok(broker, "GET", "/rules/all/metrics")["metrics"]["matched"], "the rule has run") == 1
    crash(broker)
    assert listed(broker, "retainer") == dict(zip("abdefg", "131112", strict=True))
    assert listed(broker, "delayed")["later"] == "x"


@pytest.mark.variant
@pytest.mark.cluster
def test_imports_reach_their_leaders_and_survive_a_lost_node(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, {"broker.emqx_compatibility": True})
    replicated.wait_until_serving(nodes)
    names = [f"c{number}" for number in range(12)]
    for name in names:
        assert store(nodes[0], name, "a") == ("created", 1, 0)
        assert "reason_code" not in ok(nodes[1], "POST", "/publish", message(name, "b"))
        ok(nodes[2], "POST", f"/clients/{name}/subscribe", {"topic": "all", "qos": 1})
    assert ok(nodes[1], "POST", "/publish", message("nobody", "x"))["reason_code"] == 16
    assert store(nodes[0], "large", ["x" * 500_000] * 5) == ("created", 5, 0)
    for number, node in enumerate(nodes):
        node.client(f"clean{number}")
        assert store(nodes[0], f"clean{number}") == ("kept", 0, 0)
    until(lambda: ok(nodes[0], "GET", "/sessions_count") == 16, "all nodes are counted")
    ok(nodes[0], "POST", "/publish/bulk", [message("all", "c"), message("$delayed/3600/later", "x")])
    ok(nodes[0], "POST", "/mqtt/retainer/import", [message("status", "on")])
    replicated.lose(nodes[0])
    for node in nodes[1:]:
        until(lambda node=node: listed(node, "retainer") == {"status": "on"}, "the retained message is there")
    until(
        lambda: sum("imported" in row for row in ok(nodes[1], "GET", "/clients")["data"]) == 13,
        "all sessions are loaded",
        60,
        0.2,
    )
    until(lambda: listed(nodes[1], "delayed") == {"later": "x"}, "the delayed message is loaded")
    for name in names:
        assert replicated.collect(nodes[1], name, 3) == ["a", "b", "c"]


@pytest.mark.variant
@pytest.mark.cluster
def test_imports_wait_for_their_leaders(start: Callable[..., Broker], tmp_path: Path, idle: Broker) -> None:
    nodes = replicated.form(start, tmp_path, idle, {"cluster.session_wait": "25s"})
    replicated.lose(nodes[2])
    names = [f"c{number}" for number in range(24)]
    with ThreadPoolExecutor(len(names)) as pool:
        results = set(pool.map(lambda name: store(nodes[0], name, "a"), names))
    # An attempt that has timed out may have stored the session.
    assert results <= {("created", 1, 0), ("updated", 0, 0)}
    for name in names:
        assert ok(nodes[1], "GET", f"/clients/{name}")["mqueue_len"] == 1


@pytest.mark.cluster
def test_sessions_are_found_during_a_failover(start: Callable[..., Broker], tmp_path: Path, idle: Broker) -> None:
    # A request that waited for this long would time out.
    nodes = replicated.form(start, tmp_path, idle, {"cluster.session_wait": "10m"})
    requests = [
        ("GET", "", None),
        ("GET", "/subscriptions", None),
        ("GET", "/mqueue_messages", None),
        ("POST", "/subscribe", {"topic": "more", "qos": 1}),
        ("DELETE", "", None),
    ]
    names = [replicated.client_led_by(nodes, nodes[2], f"c{number}") for number in range(len(requests))]
    for name in names:
        store(nodes[0], name, "a")
    replicated.wait_until_replicated(nodes)
    replicated.lose(nodes[2])

    def status(name: str, request: tuple[str, str, object]) -> int:
        method, path, body = request
        return call(nodes[0], method, f"/clients/{name}{path}", body)[0]

    unknown = [f"unknown{number}" for number in range(len(requests))]
    with ThreadPoolExecutor(2 * len(requests)) as pool:
        statuses = list(pool.map(status, names + unknown, requests * 2))
    assert statuses == [200] * len(names) + [404] * len(unknown)


@pytest.mark.cluster
def test_a_session_without_a_leader_is_unavailable(start: Callable[..., Broker], tmp_path: Path, idle: Broker) -> None:
    alone, *others = nodes = replicated.form(start, tmp_path, idle, {"cluster.session_wait": "3s"})
    name = replicated.client_led_by(nodes, others[0])
    store(alone, name)
    # Both at once, so that no majority is left to choose another leader.
    for node in others:
        node.process.kill()
    for node in others:
        replicated.lose(node)
    requests = [("GET", f"/clients/{name}"), ("DELETE", f"/clients/{name}")]
    requests.append(("PUT", f"/clients/{name}/session", session(name)))
    with ThreadPoolExecutor(len(requests)) as pool:
        assert list(pool.map(lambda request: call(alone, *request)[0], requests)) == [503] * len(requests)
