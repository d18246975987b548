"""`skein cutover` from Mosquitto, which also serves as the MQTT listener of a mock of EMQX's API."""

import base64
import io
import json
import subprocess
import tarfile
import threading
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

import replicated
import test_bridge_mqtt
import test_emqx_import
import transports
from bridges import ok, republish, rule
from broker import HOST, binary, free_port, until
from databases import SECRET

pytestmark = [pytest.mark.skein, pytest.mark.management]
mosquitto = test_bridge_mqtt.mosquitto

PERSISTENT = {"clean": False, "props": {"session_expiry": 7200}}


def cutover(broker, step, url, *more, code=0, password=SECRET):
    """Runs a step, and returns the subjects of its problems and its standard error."""
    (broker.folder / "login").write_text(f"skein:{password}\n")
    kind = "emqx" if "--emqx-api" in more else "mosquitto"
    command = [binary(), "cutover", step, "--from", kind, url, "--login", "login", "--config", "skein.conf", "--json"]
    done = subprocess.run([*command, *more], capture_output=True, text=True, cwd=broker.folder, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return sorted(it for group in json.loads(done.stdout)["problems"].values() for it in group), done.stderr


def retained(broker):
    rows = ok(broker, "GET", "/mqtt/retainer/messages?payload=true&limit=10000")["data"]
    return {it["topic"]: base64.b64decode(it["payload"]) for it in rows}


def test_a_move_from_mosquitto(broker, mosquitto):
    old, new = mosquitto.client(), broker.client("new")
    where = [f"mqtts://{HOST}:{mosquitto.tls_port}", "--cacert", str(transports.certificates() / "ca.pem")]
    values = {f"d/{number}": b"\xff%d" % number for number in range(1200)}
    old.publish_many(values.items(), retain=True)
    props = [("correlation_data", b"\xff"), ("user", ("a", "2")), ("user", ("a", "1"))]
    old.publish("d/0", values["d/0"], 2, retain=True, props=props)
    rule(broker, 'SELECT * FROM "d/#"', republish("seen"))
    watcher = broker.client("watcher")
    watcher.subscribe(("#", 1))
    assert "there is no bridge" in cutover(broker, "verify", *where, code=1)[1]
    cutover(broker, "start", *where)
    assert retained(broker) == values
    new.subscribe(("d/0", 2))
    copy = new.message()
    assert (copy.qos, copy.props) == (2, props)

    # Copies reach no subscriber, nothing returns, and rules see only Skein's own clients.
    remote = mosquitto.client()
    remote.subscribe(("seen", 1))
    new.publish("d/1", "new", 1, retain=True)
    assert remote.message().payload == b"new"
    old.publish_many([("d/2", b""), ("d/3", b"old"), ("end", b"")], retain=True)
    assert sorted(watcher.message().topic for _ in range(5)) == ["d/1", "d/2", "d/3", "end", "seen"]
    until(lambda: "d/2" not in retained(broker), "the deletion arrives")
    cutover(broker, "verify", *where)

    ok(broker, "DELETE", "/mqtt/retainer/message/d%2F4")
    ok(broker, "POST", "/mqtt/retainer/import?overwrite=true", [{"topic": "d/5", "payload": "mine"}])
    assert cutover(broker, "verify", *where, code=1)[0] == ["d/4", "d/5"]
    assert cutover(broker, "finish", *where, "--force")[0] == ["d/5"]
    cutover(broker, "finish", *where)
    assert retained(broker)["d/5"] == b"mine" and ok(broker, "GET", "/connectors") == []


def test_an_unusable_old_broker_changes_nothing(broker, mosquitto):
    for port, code, cause in (
        (mosquitto.port, 2, "check `--login`"),
        (free_port(), 2, "Connection refused"),
        ("port", 2, "must be mqtt://"),
        (broker.address[1], 1, "is Skein itself"),
    ):
        assert cause in cutover(broker, "start", f"mqtt://{HOST}:{port}", code=code, password="wrong")[1]
    assert ok(broker, "GET", "/connectors") == []


def test_a_cancelled_cutover_leaves_no_backlog(broker, mosquitto):
    url = f"mqtt://{HOST}:{mosquitto.port}"
    cutover(broker, "start", url)
    ok(broker, "PUT", "/connectors/mqtt:cutover/enable/false")
    broker.client().publish("t", "stale", 1)
    mosquitto.client().publish("t", "stale", 1)
    for _ in range(2):
        assert broker.cli("cutover", "cancel", "--config", "skein.conf").returncode == 0
    receivers = [broker.client(), mosquitto.client()]
    for client in receivers:
        client.subscribe(("t", 1))
    cutover(broker, "start", url)
    for sender in (broker, mosquitto):
        sender.client().publish("t", "fresh", 1)
        assert [it.message().payload for it in receivers] == [b"fresh", b"fresh"]


@pytest.mark.stable_cluster
def test_a_cluster_passes_each_message_once(start, tmp_path, idle, mosquitto):
    nodes = replicated.form(start, tmp_path, idle)
    cutover(nodes[1], "start", f"mqtt://{HOST}:{mosquitto.port}")
    local, remote = nodes[2].client("local"), mosquitto.client()
    for client in (local, remote):
        client.subscribe(("t/#", 1))
    for node in nodes:
        node.client(replicated.client_led_by(nodes, node)).publish("t/request", "request", 1)
        request = remote.message()
        assert request.payload == local.message().payload == b"request"
        mosquitto.client().publish("t/response", "response", 1, props=request.props)
        assert remote.message().payload == local.message().payload == b"response"


class Handler(test_emqx_import.Handler):
    def do_GET(self):
        url = urlsplit(self.path)
        query, key = parse_qs(url.query), tuple(unquote(url.path).split("/")[-2:])
        if key == ("retainer", "messages"):
            self.server.retained_pages.append(query)
        if key in self.server.answers:
            self.answer(*self.server.answers[key])
        elif url.path.endswith("_messages"):
            first = int(query.get("position", [0])[0])
            end = first + int(query["limit"][0])
            self.answer(200, {"data": self.server.queues.get(key, [])[first:end], "meta": {"position": str(end)}})
        else:
            super().do_GET()

    def do_PUT(self):
        found = next(it for it in self.server.paged["/rules"] if self.path.endswith(it["id"]))
        found |= json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.answer(200, found)


@pytest.fixture
def emqx(broker, mosquitto):
    with test_emqx_import.Emqx() as server:
        server.RequestHandlerClass, server.queues, server.answers, server.retained_pages = Handler, {}, {}, []
        server.bridge = "skein-cutover:" + ok(broker, "GET", "/nodes")[0]["node"]
        lists = ["/clients", "/subscriptions", "/rules", "/banned", "/mqtt/retainer/messages", "/mqtt/delayed/messages"]
        server.paged, server.plain = {path: [] for path in lists}, {f"/clients/{server.bridge}": {}}
        server.plain |= {"/sources": [], "/nodes": [{"node": "n", "node_status": "running", "version": "5.10.0"}]}
        api = server.url.replace("//", f"//{test_emqx_import.KEY}@")
        server.where = [f"mqtt://{HOST}:{mosquitto.port}", "--emqx-api", api]
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


def hours_from_now(hours):
    return (datetime.now(UTC) + timedelta(hours=hours)).isoformat(timespec="milliseconds")


def message(topic, payload):
    return {"topic": topic, "qos": 1, "msgid": payload.hex(), "payload": base64.b64encode(payload).decode()}


def test_rules_of_emqx_change_only_on_request(broker, emqx):
    statements = [
        'SELECT payload.where FROM "where"',
        "SELECT ' where ' AS a FROM \"t\" where a = 1 OR b = 2",
        'SELECT payload.id AS clientid FROM "t"',
        'SELECT qos, lower(clientid) clientid, topic FROM "t"',
        "SELECT 'x' + clientid AS clientid FROM \"t\"",
        'SELECT clientid, clientid AS clientid, concat(clientid, topic) AS a FROM "t"',
    ]
    rules = emqx.paged["/rules"] = [{"id": f"r{number}", "sql": sql} for number, sql in enumerate(statements)]
    assert cutover(broker, "start", *emqx.where, code=1)[0] == [it["id"] for it in rules]
    assert [it["sql"] for it in rules] == statements
    condition = f"(is_null(clientid) OR (clientid <> '{emqx.bridge}' AND clientid <> 'skein-cutover'))"
    for _ in range(2):
        assert cutover(broker, "start", *emqx.where, "--update-rules", code=1)[0] == ["r2", "r3", "r4"]
        assert rules[0]["sql"] == f"{statements[0]}\nWHERE {condition}"
        assert rules[1]["sql"] == f"SELECT ' where ' AS a FROM \"t\" where {condition} AND ( a = 1 OR b = 2\n)"
    assert ok(broker, "GET", "/connectors") == []


def test_sessions_and_delayed_messages_are_copied_once(broker, mosquitto, emqx):
    times = {"created_at": hours_from_now(-1000), "disconnected_at": hours_from_now(-1), "expiry_interval": 7200}
    for name in ("asleep", "early", "late", "slow"):
        emqx.paged["/clients"].append({"clientid": name, "connected": name != "asleep"} | times)
        emqx.plain[f"/clients/{name}/subscriptions"] = [{"topic": name, "qos": 1}]
    backlog = [b"%d" % number for number in range(50)]
    emqx.queues["asleep", "inflight_messages"] = [message("asleep", it) for it in backlog[:2]]
    emqx.queues["asleep", "mqueue_messages"] = [message("asleep", it) for it in backlog[2:]]
    cutover(broker, "start", *emqx.where)
    mosquitto.client().publish_many(
        [("slow", b"dropped by EMQX"), ("late", b"received from EMQX"), ("early", b"while moving")]
    )
    early = broker.client("early", **PERSISTENT)
    assert early.message().payload == b"while moving"
    early.disconnect()
    emqx.queues["early", "mqueue_messages"] = [message("early", b"while moving")]

    emqx.paged["/clients"][-1]["mqueue_dropped"] = 1
    emqx.paged["/banned"] = [{"as": "clientid", "who": "thief"}]
    emqx.paged["/clients"].append({"clientid": "newcomer"} | times)
    emqx.paged["/subscriptions"].append({"clientid": "late", "topic": "more"})
    emqx.plain[f"/clients/{emqx.bridge}"]["mqueue_dropped"] = 7
    assert cutover(broker, "verify", *emqx.where, code=1)[0] == ["7", "late: more", "newcomer", "thief"]
    assert cutover(broker, "finish", *emqx.where, code=1)[0] == ["7", "early", "late", "slow", "thief"]

    # An interrupted attempt has copied one of two equal messages.
    due = hours_from_now(1)
    for name in ("a", "b"):
        row = message("alarm", b"ring") | {"msgid": name, "node": "n", "expected_at": due}
        emqx.paged["/mqtt/delayed/messages"].append(row)
        emqx.plain[f"/mqtt/delayed/messages/n/{name}"] = row
    second = -int(-datetime.fromisoformat(due).timestamp() // 1)
    ok(broker, "POST", "/publish", {"topic": f"$delayed/{second}/alarm", "payload": "ring", "qos": 1})
    cutover(broker, "finish", *emqx.where, "--force")
    assert len(ok(broker, "GET", "/mqtt/delayed/messages")["data"]) == 2
    for name, expected in (("asleep", backlog), ("early", []), ("late", []), ("slow", [b"dropped by EMQX"])):
        broker.client().publish(name, "end", 1)
        assert broker.client(name, **PERSISTENT).payloads(len(expected) + 1) == [*expected, b"end"]


def test_a_client_that_moved_back_keeps_its_new_subscriptions(broker, emqx):
    cutover(broker, "start", *emqx.where)
    for name, hours in (("back", 1), ("moved", -1)):
        client = broker.client(name, **PERSISTENT)
        client.subscribe(("old", 1))
        client.disconnect()
        emqx.paged["/clients"].append({"clientid": name, "connected_at": hours_from_now(hours), "expiry_interval": 60})
        emqx.plain[f"/clients/{name}/subscriptions"] = rows = [{"clientid": name, "topic": "new", "qos": 1}]
        emqx.paged["/subscriptions"] += rows
    until(lambda: not any(it["connected"] for it in ok(broker, "GET", "/clients")["data"]), "both are offline")
    assert cutover(broker, "verify", *emqx.where, code=1)[0] == ["back: new"]
    cutover(broker, "start", *emqx.where)
    broker.client().publish_many([("new", b"new"), ("old", b"old")])
    assert sorted(broker.client("back", **PERSISTENT).payloads(2)) == [b"new", b"old"]
    assert [it["topic"] for it in ok(broker, "GET", "/clients/moved/subscriptions")] == ["old"]


def test_an_emqx_before_5_6_is_refused_before_any_change(broker, emqx):
    rules = emqx.paged["/rules"] = [{"id": "r", "sql": 'SELECT * FROM "t"'}]
    emqx.plain["/nodes"].append(node := {"node": "old", "node_status": "running"})
    for node["version"] in ("5.0.26-g1a2b3c", "5.5.1"):
        errors = cutover(broker, "start", *emqx.where, "--update-rules", code=1)[1]
        assert f"old runs EMQX {node['version']}" in errors and "5.6" in errors
    for node["version"] in (None, "unknown"):
        assert "old reports the version" in cutover(broker, "start", *emqx.where, "--update-rules", code=1)[1]
    assert rules[0]["sql"] == 'SELECT * FROM "t"' and ok(broker, "GET", "/connectors") == []
    emqx.plain["/nodes"].append({"node": "down", "node_status": "stopped"})
    node["version"] = "5.6.0"
    assert "node down is stopped" in cutover(broker, "start", *emqx.where, "--update-rules")[1]
    for step in ("verify", "finish"):
        assert "down" in cutover(broker, step, *emqx.where, code=1)[0]
    node["version"] = "5.5.1"
    for step in (["verify"], ["finish", "--force"]):
        assert "5.6" in cutover(broker, step[0], *emqx.where, *step[1:], code=1)[1]


def test_an_unreadable_delayed_message_is_named_before_any_is_copied(broker, emqx):
    due = hours_from_now(1)
    for name in ("small", "large", "hidden"):
        row = message(name, name.encode()) | {"msgid": name, "node": "n", "expected_at": due}
        emqx.paged["/mqtt/delayed/messages"].append(row)
        emqx.plain[f"/mqtt/delayed/messages/n/{name}"] = row
    emqx.plain["/mqtt/delayed/messages/n/large"]["payload"] = "PAYLOAD_TOO_LARGE"
    del emqx.plain["/mqtt/delayed/messages/n/hidden"]
    progress = cutover(broker, "start", *emqx.where)[1]
    assert progress.index("2,048 bytes") < progress.index("Connecting the bridge")
    unreadable = [f"hidden at {due}", f"large at {due}"]
    for step in ("verify", "finish"):
        assert cutover(broker, step, *emqx.where, code=1)[0] == unreadable
    assert ok(broker, "GET", "/mqtt/delayed/messages")["data"] == []
    assert cutover(broker, "finish", *emqx.where, "--force")[0] == unreadable
    assert [it["topic"] for it in ok(broker, "GET", "/mqtt/delayed/messages")["data"]] == ["small"]


def test_an_unreadable_list_is_not_taken_for_an_empty_one(broker, emqx):
    for name in ("ended", "garbled", "hidden", "unlisted"):
        client = {"clientid": name, "disconnected_at": hours_from_now(-1), "expiry_interval": 7200}
        emqx.paged["/clients"].append(client)
        emqx.plain |= {f"/clients/{name}": client, f"/clients/{name}/subscriptions": []}
    del emqx.plain["/clients/ended"], emqx.plain["/clients/unlisted/subscriptions"]
    emqx.answers["garbled", "inflight_messages"] = 200, {}
    for name in ("ended", "hidden"):
        emqx.answers[name, "mqueue_messages"] = 404, {"code": "CLIENT_SHUTDOWN"}
    problems = cutover(broker, "start", *emqx.where, code=1)[0]
    assert [it.split(":")[0] for it in problems] == ["garbled", "hidden", "unlisted"]
    assert ok(broker, "GET", "/clients")["data"] == []
    del emqx.paged["/banned"]
    assert "/banned" in cutover(broker, "verify", *emqx.where, code=1)[1]


def test_retained_messages_are_listed_only_if_some_were_not_delivered(broker, mosquitto, emqx):
    def listed():
        return [it for it in emqx.retained_pages if it["limit"] != ["1"] and "topic" not in it]

    mosquitto.client().publish_many([("a", b"1"), ("b", b"2")], retain=True)
    rows = emqx.paged["/mqtt/retainer/messages"] = [{"topic": it} for it in ("$SYS/brokers", "a", "b")]
    cutover(broker, "start", *emqx.where)
    assert retained(broker) == {"a": b"1", "b": b"2"} and not listed()

    rows += [{"topic": it} for it in ("hidden", "large", "undelivered")]
    emqx.plain["/mqtt/retainer/message/large"] = {"topic": "large", "qos": 1}
    emqx.plain["/mqtt/retainer/message/undelivered"] = message("undelivered", b"3")
    assert cutover(broker, "start", *emqx.where, code=1)[0] == ["hidden", "large"]
    assert retained(broker) == {"a": b"1", "b": b"2", "undelivered": b"3"}
    assert {it["limit"][0] for it in listed()} == {"10000"}


def test_an_archive_of_emqx_is_recognized(broker):
    with tarfile.open(broker.folder / "old.tar.gz", "w:gz") as archive:
        archive.addfile(tarfile.TarInfo("emqx-export-2025-01-01-00-00-00.000/META.hocon"), io.BytesIO())
    for command in (
        "data import --data-dir x --from",
        "config migrate --from emqx",
        "users import --config skein.conf",
    ):
        done = broker.cli(*command.split(), "old.tar.gz")
        assert done.returncode != 0 and "is an archive of EMQX" in done.stderr, done.stderr
