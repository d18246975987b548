"""Alarms reach webhooks, here mock servers, whose URLs stay secret."""

import base64
import hmac
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest

from bridges import action, await_metrics, call, connector, ok, rule
from broker import HOST, until
from test_api import api, run
from test_cluster import form
from test_cluster_management import settle
from test_replication import crash
from test_secrets import make_key

pytestmark = [pytest.mark.skein, pytest.mark.management]

WEBHOOKS = "/alarms/webhooks"
TOKEN = "hush0123456789"


class Chat(ThreadingHTTPServer):
    """Records requests by the first segment of their path. Each gets the next of its `replies`, or else success."""

    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.requests, self.replies, self.released = {}, {}, threading.Event()

    def url(self, name):
        return f"http://{HOST}:{self.server_port}/{name}/{TOKEN}"

    def count(self, name, text):
        return sum(text in json.dumps(body) for _, body in self.requests.get(name, []))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        name, body = self.path.split("/")[1], json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.requests.setdefault(name, []).append((self.path, body))
        if name == "hangs":
            self.server.released.wait()
            return
        status, reply = (self.server.replies.get(name) or [(200, '{"errcode": 0, "code": 0}')]).pop(0)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(reply.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def chat():
    with Chat() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.released.set()
        server.shutdown()


def add(broker, chat, name, **more):
    return ok(broker, "POST", WEBHOOKS, {"name": name, "url": chat.url(name)} | more)


def statuses(broker):
    return {it["name"]: it for it in ok(broker, "GET", WEBHOOKS)}


def await_alarm(broker, chat, name, alarm):
    def has_arrived():
        # A request for the current rates makes the broker check its alarms each second.
        call(broker, "GET", "/monitor_current")
        return chat.count(name, alarm)

    until(has_arrived, f"{alarm} reaches {name}", 90, pause=0.2)


def signature(key, text):
    return base64.b64encode(hmac.digest(key.encode(), text.encode(), "sha256")).decode()


@pytest.mark.core
def test_each_preset_has_its_format_signature_and_errors(broker, chat):
    errors = {
        "generic": (302, "moved"),
        "slack": (404, "no_service"),
        "teams": (200, "Microsoft Teams endpoint returned HTTP error 413"),
        "dingtalk": (200, '{"errcode": 310000, "errmsg": "sign not match"}'),
        "feishu": (200, '{"code": 19024, "msg": "Key Words Not Found"}'),
        "wecom": (200, '{"errcode": 93000, "errmsg": "invalid webhook url"}'),
    }
    for preset, (status, reply) in errors.items():
        # Disabled, so that no alarm about a busy machine takes the reply.
        add(
            broker, chat, preset, preset=preset, enable=False, signing_secret="SEC" * (preset in ("dingtalk", "feishu"))
        )
        chat.replies[preset] = [(status, reply)]
        code, problem = call(broker, "POST", f"{WEBHOOKS}/{preset}/test")
        assert code == 400 and problem["message"].endswith(f"HTTP {status}: {reply}")
        assert "accepted the test message" in run(broker, "alarms", "webhook", "test", preset)
    sent = {name: requests[-1][1] for name, requests in chat.requests.items()}
    text = sent["generic"]["text"]
    assert "Skein" in text and sent["generic"]["test"] and sent["slack"]["text"] == text
    assert sent["dingtalk"] == sent["wecom"] == {"msgtype": "text", "text": {"content": text}}
    blocks = sent["teams"]["attachments"][0]["content"]["body"]
    assert [it["inlines"][0]["text"] for it in blocks] == text.splitlines()
    query = dict(parse_qsl(urlsplit(chat.requests["dingtalk"][-1][0]).query))
    assert len(query["timestamp"]) == 13 and query["sign"] == signature("SEC", query["timestamp"] + "\nSEC")
    seconds = sent["feishu"].pop("timestamp")
    assert len(seconds) == 10
    assert sent["feishu"] == {"msg_type": "text", "content": {"text": text}, "sign": signature(seconds + "\nSEC", "")}


def test_alarms_are_filtered_and_retried_while_another_webhook_hangs(broker, chat):
    broker.expect_log("alarm_webhook_failed")
    chat.replies = {"retried": [(503, ""), (200, '{"code": 11232}')], "rejects": [(404, f"no {TOKEN}")] * 99}
    add(broker, chat, "hangs")
    add(broker, chat, "retried", preset="feishu")
    add(broker, chat, "rejects")
    add(broker, chat, "off", enable=False)
    run(broker, "alarms", "webhook", "add", "urgent", "--url", chat.url("urgent"), "--severity", "critical")
    # TLS to a plain server fails, which raises a warning.
    connector(broker, "http", {"url": f"https://{HOST}:{broker.port}"})
    await_alarm(broker, chat, "retried", "[WARNING] connector:http:c")
    rule(broker, 'SELECT 1 div 0 AS n FROM "t"')
    client = broker.client("c")
    for _ in range(30):
        client.publish("t", "x", 1)
    await_alarm(broker, chat, "urgent", "rule_failing:r")
    assert {it["severity"] for _, body in chat.requests["urgent"] for it in body["alarms"]} == {"critical"}
    until(lambda: statuses(broker)["retried"]["sent"] >= 2, "the retries succeed", 60)
    until(lambda: statuses(broker)["rejects"]["dropped"] >= 2, "rejected alarms are dropped", 60)
    first = chat.requests["retried"][0][1]["content"]["text"].splitlines()[1]
    assert chat.count("retried", first.partition(": ")[0]) >= 3
    found = statuses(broker)
    assert found["hangs"]["queued"] >= 2 and found["retried"]["dropped"] == 0 and "off" not in chat.requests
    until(lambda: "no ******" in broker.log(), "the failure is logged", 60)
    assert TOKEN not in broker.log()

    ok(broker, "PUT", f"{WEBHOOKS}/off", {"enable": True, "url": "******"})
    await_alarm(broker, chat, "off", "connector:http:c")
    assert broker.terminate() == 0
    broker.start()
    run(broker, "alarms", "webhook", "delete", "hangs")
    assert list(statuses(broker)) == ["off", "rejects", "retried", "urgent"]
    ok(broker, "POST", f"{WEBHOOKS}/urgent/test")


def test_the_url_is_a_secret_and_mistakes_name_their_cause(start, chat, tmp_path):
    url = chat.url("ops")
    (tmp_path / "url").write_text(url + "\n")
    broker = start({"alarms.webhooks.filed": {"url": f"file://{tmp_path}/url", "enable": False}})
    broker.expect_log("config_refused")
    said = [add(broker, chat, "ops", enable=False)]
    chat.replies["ops"] = [(404, f"Cannot POST /ops/{TOKEN}"), (404, url.replace("/", "%2F"))]
    for method, path, body, cause in [
        ("POST", f"{WEBHOOKS}/ops/test", None, "Cannot POST ******"),
        ("POST", f"{WEBHOOKS}/filed/test", None, "HTTP 404"),
        ("POST", WEBHOOKS, {"name": "ops", "url": url}, "exists already"),
        ("POST", WEBHOOKS, {"name": url, "url": url}, "`name`"),
        ("POST", WEBHOOKS, {"name": "a"}, "HTTPS URL"),
        ("POST", WEBHOOKS, {"name": "a", "url": url.removeprefix("http://")}, "HTTPS URL"),
        ("POST", WEBHOOKS, {"name": "a", "url": url, "preset": url}, "`slack`"),
        ("POST", WEBHOOKS, {"name": "a", "url": url, "signing_secret": TOKEN}, "only the presets"),
        ("PUT", "/configs", {"alarms.webhooks.a": url}, "must be an object"),
        ("PUT", "/configs", {f"alarms.webhooks.w{n}.url": url for n in range(15)}, "more than 16"),
        ("DELETE", f"{WEBHOOKS}/filed", None, "remove it there"),
    ]:
        status, problem = call(broker, method, path, body)
        assert status in (400, 409) and cause in problem["message"], problem
        said.append(problem)
    said += [ok(broker, "GET", path) for path in (WEBHOOKS, "/configs", "/configs/alarms", "/config/history", "/audit")]
    said += [run(broker, "config", command) for command in ("show", "diff", "history")]
    exported = ok(broker, "POST", "/config/export")
    said += [run(broker, "alarms", "webhook", "list"), exported, broker.log()]
    assert [it for it in said if TOKEN in str(it)] == []
    for key in make_key(broker, "viewer", role="viewer"), make_key(broker, "monitor", scopes=["monitoring"]):
        assert api(broker, "POST", WEBHOOKS, {"name": "a", "url": url}, key)[0] == 403
        assert api(broker, "POST", f"{WEBHOOKS}/ops/test", key=key)[0] == 403


def test_a_missing_url_file_blocks_no_other_change(broker, chat, tmp_path):
    file = tmp_path / "url"
    file.write_text(chat.url("ops"))
    add(broker, chat, "ops", url=f"file://{file}")
    broker.expect_log("files_refused")
    file.unlink()
    ok(broker, "PUT", "/configs", {"alarms.cpu": 99})
    ok(broker, "POST", f"{WEBHOOKS}/ops/test")
    ok(broker, "PUT", f"{WEBHOOKS}/ops", {"enable": False})
    ok(broker, "PUT", "/config/reload")
    assert "cannot read" in call(broker, "POST", f"{WEBHOOKS}/ops/test")[1]["message"]


def test_a_viewer_sees_no_path_of_an_http_action(broker, chat):
    broker.expect_log("Cannot POST")
    chat.replies["a"] = [(404, f"Cannot POST /a/{TOKEN}/{TOKEN}")] * 99
    assert connector(broker, "http", {"url": chat.url("a")})["url"] == chat.url("a")
    action(broker, "http", {"path": TOKEN})
    rule(broker, 'SELECT * FROM "t"', "http:a")
    broker.client("c").publish("t", "x", 1)
    until(lambda: "Cannot POST" in str(ok(broker, "GET", "/actions")), "the action fails", 60)
    viewer = make_key(broker, "viewer", role="viewer")
    for path in ("/connectors", "/actions", "/configs", "/configs/connectors", "/config/history"):
        status, shown = api(broker, "GET", path, key=viewer)
        assert status == 200 and TOKEN not in str(shown), path


@pytest.mark.variant
@pytest.mark.cluster
def test_a_node_without_a_majority_tells_its_webhook_and_its_rules(start, tmp_path, idle, chat):
    nodes = form(start, tmp_path, idle)
    settle(*nodes)
    alone = nodes[0]
    for node in nodes:
        node.expect_log("bridge_down")
    add(nodes[1], chat, "ops", severity="critical")
    until(lambda: statuses(alone), "the webhook is replicated", 60)
    connector(alone, "http", {"url": chat.url("rule")})
    action(alone, "http", {})
    rule(alone, 'SELECT severity, name FROM "$events/sys/alarm_activated"', "http:a")
    until(lambda: "no_majority" not in str(ok(alone, "GET", "/alarms?activated=true")), "a slow start's alarm ends", 90)
    crash(*nodes[1:])
    await_alarm(alone, chat, "ops", "node_not_ready/no_majority")
    await_alarm(alone, chat, "rule", '{"name": "node_not_ready/no_majority", "severity": "critical"}')
    await_metrics(alone, "/actions/http:a", {"queuing": 0})
    ok(alone, "POST", f"{WEBHOOKS}/ops/test")
