"""The HTTP action, and with it what all data bridges share: the API, the buffer, retries and fallback actions."""

import json
import socket
import threading

import pytest

import http_target
import transports
from bridges import QUICK, action, alarms, await_metrics, await_status, call, connector, ok, rule
from broker import HOST, Broker, until
from http_target import ACTION, SELECT, Handler, Request, Target, bridge

pytestmark = [pytest.mark.skein, pytest.mark.integration]
target = http_target.target


@pytest.mark.core
def test_a_request_over_tls_has_the_rendered_path_headers_and_body(broker, target, tmp_path):
    target.start(tls=True)
    (tmp_path / "token").write_text("Bearer s3cret\n")
    url = f"https://localhost:{target.port}/api"
    status, refusal = call(broker, "POST", "/connectors_probe", {"type": "http", "name": "c", "url": url})
    assert status == 400 and "UnknownIssuer" in refusal["message"]
    settings = {"url": url, "ssl": {"enable": True, "cacertfile": str(transports.certificates() / "ca.pem")}}
    settings["headers"] = {"Authorization": f"file://{tmp_path}/token"}
    ok(broker, "POST", "/connectors_probe", {"type": "http", "name": "c"} | settings)
    connector(broker, "http", settings)
    action(broker, "http", {"method": "put", "path": "/d/${clientid}?t=${topic}", "headers": {"x-id": "${clientid}"}})
    rule(broker, SELECT, "http:a")
    broker.client("a b/?").publish("t/1", "hello", 1)
    assert json.loads(target.bodies(1)[0]) == {"clientid": "a b/?", "topic": "t/1", "payload": "hello"}
    request = target.accepted[0]
    assert (request.method, request.path) == ("PUT", "/api/d/a%20b%2F%3F?t=t%2F1")
    headers = [request.headers[name] for name in ("authorization", "x-id", "content-type")]
    assert headers == ["Bearer s3cret", "a b/?", "application/json"]
    await_metrics(broker, ACTION, {"matched": 1, "success": 1, "failed": 0, "queuing": 0, "inflight": 0})
    await_metrics(broker, "/rules/r", {"actions.success": 1})
    assert broker.metrics()['skein_action_success_total{id="http:a"}'] == 1
    ok(broker, "PUT", f"{ACTION}/metrics/reset")
    await_metrics(broker, ACTION, {"matched": 0, "success": 0})


@pytest.mark.config({"node.shards": 2})
def test_nothing_is_lost_or_reordered_by_an_outage_and_kills(broker, target):
    bridge(broker, target, "${clientid} ${payload}")
    await_status(broker, ACTION, "disconnected", "refused")
    names, count = [f"c{number}" for number in range(5)], 100
    for name in names:
        broker.client(name).publish_many(("t/1", str(number)) for number in range(count))
    await_metrics(broker, ACTION, {"matched": 500, "queuing": 500})
    broker.kill()
    broker.start()
    target.status = lambda _: 200 if len(target.accepted) < 200 else 503
    target.start()
    await_status(broker, ACTION, "disconnected", "HTTP 503 Service Unavailable: my reason")
    broker.kill()
    target.status = lambda _: 200
    broker.start()
    await_metrics(broker, ACTION, {"queuing": 0, "inflight": 0, "failed": 0})
    first_arrivals = [body.decode().split() for body in dict.fromkeys(target.bodies(500))]
    for name in names:
        assert [int(number) for sender, number in first_arrivals if sender == name] == list(range(count))


@pytest.mark.variant
def test_a_retried_request_is_one_success(broker, target):
    statuses = iter([401, 408, 429, 500, 502, 503, 504, 200])
    target.status = lambda _: next(statuses)
    target.start()
    bridge(broker, target)
    broker.client("c").publish("t/1", "x", 1)
    await_metrics(broker, ACTION, {"success": 1, "failed": 0, "retried": 1, "retried.success": 1})


def test_retry_after_pauses_its_client_and_no_other(broker, target):
    attempts = []

    def status(request):
        attempts.append(request.body)
        return 429 if request.body == b"limited" else 503 if attempts.count(b"other") < 5 else 200

    target.status, target.headers = status, {"retry-after": "600"}
    target.start()
    bridge(broker, target, options={"inflight_window": 1})
    broker.client("a").publish("t/1", "limited", 1)
    await_status(broker, ACTION, "disconnected", "HTTP 429")
    target.headers = {}
    broker.client("b").publish("t/1", "other", 1)
    await_metrics(broker, ACTION, {"success": 1, "queuing": 1})
    assert attempts == [b"limited"] + [b"other"] * 5


def test_a_changed_action_applies_to_its_backlog(broker, target):
    bridge(broker, target)
    broker.client("c").publish_many([("t/1", "1"), ("t/1", "2")])
    settings = ok(broker, "GET", ACTION)
    settings["parameters"]["body"] = "new ${payload}"
    ok(broker, "PUT", ACTION, settings)
    target.start()
    await_metrics(broker, ACTION, {"matched": 2, "success": 2})
    assert target.bodies(2) == [b"new 1", b"new 2"]


@pytest.mark.parametrize("policy", ["refuse", "drop_new"])
def test_a_full_buffer_follows_its_policy_and_delays_nobody_else(broker, target, policy):
    broker.expect_log("buffer")
    bridge(broker, target, options={"max_buffer_bytes": "8KB", "buffer_full": policy})
    client, other = broker.client("c"), broker.client("other")
    codes = [client.publish("t/1", f"{number:1000}", 1).code for number in range(30)]
    if policy == "refuse":
        expected = {"connector:http:c", "action:http:a", "action_buffer:http:a"}
        until(lambda: expected <= set(alarms(broker)), "the alarms are raised", 40, pause=0.2)
    other.subscribe(("elsewhere", 1))
    client.publish("elsewhere", "x", 1)
    assert other.message().payload == b"x"
    target.start()
    metrics = await_metrics(broker, ACTION, {"queuing": 0, "inflight": 0})
    kept = metrics["success"]
    assert 0 < kept < 30 and [int(body) for body in target.bodies(kept)] == list(range(kept))
    if policy == "refuse":
        assert max(codes[:kept]) < 0x80 and set(codes[kept:]) == {0x97}
    else:
        assert max(codes) < 0x80 and metrics["dropped.queue_full"] == 30 - kept


def test_rejected_and_expired_messages_go_to_the_fallback_actions(broker, target):
    broker.expect_log("action_failed")
    statuses = {b"bad": 400, b"late": 503}
    target.status = lambda request: statuses.get(request.body, 200)
    target.start()
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {"body": "dead ${payload}"}, name="dead")
    fallbacks = [
        {"kind": "reference", "type": "http", "name": "dead"},
        {"kind": "republish", "args": {"topic": "failed/${topic}", "qos": 1}},
    ]
    action(broker, "http", {"body": "${payload}"}, fallback_actions=fallbacks)
    rule(broker, SELECT, "http:a")
    watcher, client = broker.client("watcher"), broker.client("c")
    watcher.subscribe(("failed/t/1", 1))
    client.publish_many([("t/1", "bad"), ("t/1", "good")])
    await_metrics(broker, ACTION, {"success": 1, "failed": 1})
    assert ok(broker, "GET", ACTION)["last_failure"] == "HTTP 400 Bad Request: my reason"
    ok(broker, "PUT", ACTION, ok(broker, "GET", ACTION) | {"resource_opts": QUICK | {"request_ttl": "300ms"}})
    client.publish("t/1", "late", 1)
    assert watcher.payloads(2) == [b"bad", b"late"]
    assert sorted(target.bodies(3)) == [b"dead bad", b"dead late", b"good"]
    await_metrics(broker, ACTION, {"matched": 3, "dropped.expired": 1, "fallback.success": 4})
    await_metrics(broker, "/rules/r", {"actions.success": 1, "actions.failed": 2})
    assert call(broker, "DELETE", "/actions/http:dead")[0] == 400


def test_the_api_hides_and_keeps_secrets_and_refuses_bad_requests(broker, target):
    broker.expect_log("config_refused")
    target.start()
    made = connector(broker, "http", {"url": target.url, "headers": {"Authorization": "s3cret"}})
    assert (made["type"], made["name"], made["headers"]) == ("http", "c", {"Authorization": "******"})
    action(broker, "http", {})
    rule(broker, SELECT, "http:a")
    ok(broker, "PUT", "/connectors/http%3Ac", made | {"description": "changed"})
    shown = await_status(broker, "/connectors/http:c")
    assert (shown["description"], shown["actions"]) == ("changed", ["a"])
    assert [item["rules"] for item in ok(broker, "GET", "/actions")] == [["r"]]
    for path in ("/connectors", "/configs", "/audit"):
        assert "s3cret" not in broker.get(f"/api/v5{path}")
    for method, path, body, expected in [
        ("POST", "/connectors", made, "ALREADY_EXISTS"),
        ("POST", "/connectors", {"type": "smoke", "name": "x"}, "unknown type `smoke`"),
        ("POST", "/connectors", {"type": "http", "name": "a.b", "url": target.url}, "name"),
        ("POST", "/actions", {"type": "http", "name": "x", "connector": "no"}, "no connector `http:no`"),
        ("POST", "/sources", {"type": "http", "name": "x", "connector": "c"}, "has no source"),
        ("PUT", ACTION, {"connector": "c", "parameters": {"body": "${"}}, "parameters.body"),
        ("PUT", "/actions/http:x", {"connector": "c"}, "NOT_FOUND"),
        ("DELETE", "/connectors/http:c", None, "action `http:a`"),
        ("DELETE", ACTION, None, "rule `r`"),
    ]:
        status, refusal = call(broker, method, path, body)
        assert status in (400, 404) and expected in json.dumps(refusal), refusal
    ok(broker, "PUT", "/connectors/http:c/enable/false")
    await_status(broker, ACTION, "disconnected", "disabled")
    broker.client("c").publish("t/1", "x", 1)
    ok(broker, "PUT", "/connectors/http:c/enable/true")
    target.bodies(1)
    assert target.accepted[0].headers["authorization"] == "s3cret"
    await_metrics(broker, ACTION, {"success": 1, "queuing": 0, "inflight": 0})
    for path in ("/rules/r", ACTION, "/connectors/http:c"):
        ok(broker, "DELETE", path)
        assert call(broker, "GET", path)[0] == 404
    assert {"http", "mqtt"} <= {kind["type"] for kind in ok(broker, "GET", "/connector_schemas")}


def test_bridges_come_from_the_configuration_file_and_the_command_line(start, target, tmp_path):
    target.start()
    text = f"""
    connectors.http.c {{ url = "{target.url}" }}
    actions.http.a {{ connector = c, parameters.body = "${{payload}}" }}
    rule_engine.rules.r {{ sql = {json.dumps(SELECT)}, actions = ["http:a"] }}
    """
    broker = start(text=text)

    def run(*arguments, code=0):
        ran = broker.cli(*arguments, "--config", str(broker.config_file()))
        assert ran.returncode == code, ran
        return ran.stdout + ran.stderr

    broker.client("c").publish("t/1", "x", 1)
    await_metrics(broker, ACTION, {"success": 1})
    await_status(broker, ACTION)
    assert run("connectors", "list").splitlines()[1].split() == ["http:c", "connected"]
    assert ["success", "1"] in [line.split() for line in run("actions", "metrics", "http:a").splitlines()]
    file = tmp_path / "action.json"
    file.write_text(json.dumps({"connector": "c", "parameters": {"path": "/b"}}))
    run("actions", "probe", "http:b", str(file))
    run("actions", "create", "http:b", str(file))
    run("actions", "update", "http:b", str(file))
    run("actions", "disable", "http:b")
    shown = json.loads(run("actions", "show", "http:b"))
    assert (shown["enable"], shown["parameters"]["path"]) == (False, "/b")
    run("actions", "delete", "http:b")
    assert "no action `http:b`" in run("actions", "show", "http:b", code=1)


def batched_bridge(broker: Broker, target: Target, parameters: dict, options: dict | None = None) -> None:
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {"body": "${payload}"} | parameters, options={"inflight_window": 1} | (options or {}))
    rule(broker, SELECT, "http:a")


@pytest.mark.parametrize(
    ("parameters", "content_type", "body"),
    [
        ({"batch_format": "json_array"}, "application/json", b'[{"a": 1},"1,2"]'),
        ({"batch_format": "lines"}, "application/x-ndjson", b'{"a": 1}\n"1,2"\n'),
        ({"batch_format": "lines", "headers": {"content-type": "text/csv"}}, "text/csv", b"\xff\n1,2\n"),
    ],
)
def test_a_payload_is_one_element_of_a_batch_or_fails_alone(
    broker: Broker, target: Target, parameters: dict, content_type: str, body: bytes
) -> None:
    broker.expect_log("action_failed")
    batched_bridge(broker, target, parameters)
    broker.client("c").publish_many(("t/1", payload) for payload in (b'{"a":\n1}', b"\xff", b"1,2"))
    target.start()
    await_metrics(broker, ACTION, {"success": 2, "failed": 1, "queuing": 0})
    assert [(it.headers["content-type"], it.body) for it in target.accepted] == [(content_type, body)]


@pytest.mark.config({"node.shards": 2})
def test_messages_share_a_request_only_with_the_same_path_and_headers(broker: Broker, target: Target) -> None:
    parameters = {"batch_format": "json_array", "path": "${topic}", "headers": {"x-id": "${clientid}"}}
    batched_bridge(broker, target, parameters)
    clients = {name: broker.client(name) for name in "ab"}
    for number, (name, level) in enumerate(["ax", "bx", "ax", "by", "bx"]):
        clients[name].publish(f"t/{level}", str(number), 1)
    target.start()
    await_metrics(broker, ACTION, {"success": 5})
    requests = [(it.headers["x-id"] + it.path[-1], json.loads(it.body)) for it in target.accepted]
    assert requests == [("ax", [0, 2]), ("bx", [1]), ("by", [3]), ("bx", [4])]


def test_a_batch_survives_a_hang_a_size_limit_and_one_invalid_message(broker: Broker, target: Target) -> None:
    attempts, repeated = [], threading.Event()

    def status(request: Request) -> int:
        attempts.append(numbers := json.loads(request.body))
        if len(attempts) == 1:
            repeated.wait(60)
        repeated.set()
        return 413 if len(numbers) > 10 else 400 if 17 in numbers else 200

    broker.expect_log("action_failed")
    batched_bridge(broker, target, {"batch_format": "json_array"}, {"request_timeout": "1s"})
    broker.client("c").publish_many(("t/1", str(number)) for number in range(40))
    target.status = status
    target.start()
    await_metrics(broker, ACTION, {"success": 39, "failed": 1, "queuing": 0})
    assert attempts[0] == attempts[1] == list(range(40))
    first_arrivals = dict.fromkeys(number for it in target.accepted for number in json.loads(it.body))
    assert list(first_arrivals) == [number for number in range(40) if number != 17]


@pytest.mark.variant
def test_a_connection_is_reused_only_after_a_complete_response(broker: Broker, target: Target) -> None:
    chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"
    # Each response, whether the server then closes the connection, and the number of that connection.
    script = [
        (b"HTTP/1.1 204 No Content\r\n\r\n", False, 0),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + chunked + b"1\r\na\r\n1\r\nb\r\n0\r\n\r\n", False, 0),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok", True, 0),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ncut", True, 1),
        (chunked + b"ffffff\r\n" + b"x" * 5000, False, 2),
        (b"HTTP/1.0 200 OK\r\n\r\nuntil the end", True, 3),
        (b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n", False, 4),
        (b"HTTP/1.1 204 No Content\r\n\r\nHTTP/1.1 408 Unsolicited\r\ncontent-length: 0\r\n\r\n", False, 5),
        (b"HTTP/1.1 307 Elsewhere\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n", False, 6),
    ]
    connections, answered = {}, {}

    class Scripted(Handler):
        def do_POST(self) -> None:
            number = int(self.rfile.read(1))
            used = connections.setdefault(self, len(connections))
            response, self.close_connection, _ = script[number]
            self.connection.sendall(response)
            if self.close_connection:
                self.connection.shutdown(socket.SHUT_WR)
            answered[number] = (self.headers["host"], self.path, used)

    broker.expect_log("action_failed")
    target.RequestHandlerClass = Scripted
    target.start()
    bridge(broker, target)
    client = broker.client("c")
    for number in range(len(script)):
        await_metrics(broker, ACTION, {"success": number})
        client.publish("t/1", str(number), 1)
        until(lambda number=number: number in answered, "the response is sent", 60)
    await_metrics(broker, ACTION, {"success": len(script) - 1, "failed": 1, "retried": 0})
    assert list(answered.values()) == [(f"{HOST}:{target.port}", "/", used) for _, _, used in script]


@pytest.mark.config({"node.shards": 2})
def test_what_the_target_confirms_in_time_is_not_stored_and_the_rest_is(broker: Broker, target: Target) -> None:
    target.start()
    bridge(broker, target)
    await_status(broker, ACTION)
    devices, sent = [broker.client(f"d{number}") for number in range(8)], []

    def send(qos: int) -> None:
        for number, device in enumerate(devices):
            sent.append(f"{number} {len(sent)}".encode())
            device.publish("t/a", sent[-1], qos)

    def has_skipped() -> bool:
        send(0)
        target.bodies(len(sent))
        return broker.counter("store.skipped") > 0

    until(has_skipped, "an entry is confirmed before it is written", 60)
    # Refused entries are read again, some before the store has them.
    target.status = lambda _: 503
    for qos in (0, 1, 0, 1):
        send(qos)
    broker.kill()
    target.status = lambda _: 200
    broker.start()
    until(lambda: {request.body for request in target.accepted} == set(sent), "all messages arrive", 60)
    await_metrics(broker, ACTION, {"queuing": 0})
    firsts = list(dict.fromkeys(request.body for request in target.accepted))
    for number in range(len(devices)):
        prefix = f"{number} ".encode()
        assert [it for it in firsts if it.startswith(prefix)] == [it for it in sent if it.startswith(prefix)]
