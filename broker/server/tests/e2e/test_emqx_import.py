"""`skein data import --from emqx-api`, against a mock with the answers of EMQX 5.8's REST API."""

import base64
import hashlib
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

import transports
from bridges import ok
from broker import HOST, free_port

pytestmark = [pytest.mark.skein, pytest.mark.management]

KEY = "migration:s3cret"
ACL = "/authorization/sources/built_in_database/rules"
USERS = "/authentication/password_based:built_in_database/users"
RETAINED = {"a/b c": b"\x00\xff", "ü/%2F": b"1", "c": b"2", "$SYS/brokers": b"emqx"}
SETTINGS = """authentication = [{ backend = built_in_database }]
authorization { no_match = allow, sources = [{ type = built_in_database }] }"""


def acl(permission, topic):
    return {"permission": permission, "action": "all", "topic": topic, "qos": [0, 1, 2], "retain": "all"}


def ban(kind, who):
    return {"as": kind, "who": who, "by": "admin", "reason": "", "at": "2024-05-01T10:00:00+08:00", "until": "infinity"}


class Emqx(ThreadingHTTPServer):
    """Gives at most two rows a page."""

    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.url = f"http://{HOST}:{self.server_port}"
        state = {"status": "connected", "node_status": [{"node": "emqx@127.0.0.1", "status": "connected"}]}
        hashing = {"name": "sha256", "salt_position": "suffix"}
        http = {"type": "http", "name": "hook", "enable": True, "description": ""} | state
        self.plain = {
            "/authentication": [
                {"mechanism": "password_based", "backend": "built_in_database", "password_hash_algorithm": hashing}
            ],
            "/authorization/sources": {"sources": [{"type": "built_in_database", "enable": True}]},
            f"{ACL}/all": {"rules": [acl("deny", "eq #")]},
            "/connectors": [
                http
                | {"url": f"http://{HOST}:{free_port()}", "headers": {"Authorization": "******"}}
                | {"actions": ["hook"], "sources": [], "ssl": {"enable": False, "depth": 10}, "pool_type": "random"},
                {"type": "rabbitmq", "name": "queue"} | state,
            ],
            "/actions": [
                http
                | {"connector": "hook", "parameters": {"method": "post", "max_retries": 2}, "rules": ["r0"]}
                | {"error": "", "created_at": 1714528800000, "resource_opts": {"query_mode": "async"}}
            ],
            "/sources": [],
        }
        for topic, payload in RETAINED.items():
            message = {"topic": topic, "qos": 1, "payload": base64.b64encode(payload).decode(), "msgid": "00"}
            self.plain[f"/mqtt/retainer/message/{topic}"] = message
        rule = {"name": "", "from": ["t"], "sql": 'SELECT * FROM "t"', "actions": ["http:hook"], "enable": True}
        self.paged = {
            USERS: [{"user_id": f"u{number}", "is_superuser": False} for number in range(3)],
            f"{ACL}/users": [{"username": f"u{n}", "rules": [acl("deny", f"secret/{n}")]} for n in range(3)],
            f"{ACL}/clients": [{"clientid": "c", "rules": [acl("allow", ["x", "y"])]}],
            "/banned": [ban("clientid", "stolen"), ban("peerhost_net", "198.51.100.0/24"), ban("clientid_re", "bot")],
            "/mqtt/retainer/messages": [{"topic": topic, "qos": 1} for topic in RETAINED],
            "/rules": [rule | {"id": f"r{n}", "created_at": "2024-05-01T10:00:00.000+08:00"} for n in range(3)],
        }


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        path = unquote(url.path).removeprefix("/api/v5")
        if self.headers["Authorization"] != "Basic " + base64.b64encode(KEY.encode()).decode():
            self.answer(401, {"code": "BAD_API_KEY_OR_SECRET", "message": "Check api_key/api_secret"})
        elif path in self.server.paged:
            rows, page = self.server.paged[path], int(parse_qs(url.query)["page"][0])
            meta = {"page": page, "limit": 2, "count": len(rows), "hasnext": page * 2 < len(rows)}
            self.answer(200, {"data": rows[page * 2 - 2 : page * 2], "meta": meta})
        elif path in self.server.plain:
            self.answer(200, self.server.plain[path])
        else:
            self.answer(404, {"code": "NOT_FOUND", "message": "Not found"})

    def answer(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def emqx(request):
    with Emqx() as server:
        if getattr(request, "param", None) == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(transports.certificates() / "server.pem", transports.certificates() / "server.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
            server.url = server.url.replace("http:", "https:")
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


def run_import(broker, url, *more, key=KEY):
    (broker.folder / "emqx.key").write_text(key + "\n")
    command = ["data", "import", "--from", "emqx-api", url, "--config", "skein.conf", "--json"]
    done = broker.cli(*command, *(["--emqx-key", "emqx.key"] if key else []), *more)
    counts = json.loads(done.stdout or "{}")
    return done, {kind: (it["copied"], it["skipped"], it["failed"]) for kind, it in counts.items()}


@pytest.mark.core
def test_every_page_of_everything_is_copied(emqx, start):
    broker = start(text=SETTINGS)
    for user in emqx.paged[USERS]:
        user |= {"password_hash": hashlib.sha256(b"pw" + b"salt").hexdigest(), "salt": "salt"}
    done, counts = run_import(broker, emqx.url)
    assert done.returncode == 0, done.stderr
    assert counts == {
        "bans": (3, 0, 0),
        "acl_rules": (6, 0, 0),
        "users": (3, 0, 0),
        "retained_messages": (3, 1, 0),
        "rules_and_bridges": (5, 0, 0),
    }
    login = {"user": "u2", "password": "pw"}
    for banned in ("stolen", "my-bot-7"):
        broker.dial().connect(banned, code=0x8A, **login)
    client = broker.client("c2", **login)
    assert client.publish("secret/2", qos=1).code == 0x87 and client.publish("secret/1", qos=1).code < 0x80
    assert client.subscribe("#").code == 0x87
    for topic in ("a/b c", "ü/%2F"):
        client.subscribe(topic)
        assert client.message().payload == RETAINED[topic]
    assert ok(broker, "GET", "/rules/r2")["actions"] == ["http:hook"]
    assert ok(broker, "GET", "/connectors/http:hook")["enable"] is False
    assert "hides `Authorization`" in done.stderr and "dropped: connectors.rabbitmq.queue" in done.stderr

    done, counts = run_import(broker, emqx.url)
    assert (done.returncode, counts["rules_and_bridges"]) == (0, (0, 5, 0)), done.stderr
    assert len(ok(broker, "GET", f"{ACL}/users/u2")["rules"]) == 1


def test_without_hashes_it_says_how_to_export_users(emqx, start):
    broker = start(text=SETTINGS)
    done, counts = run_import(broker, emqx.url.replace("//", f"//{KEY}@") + "/api/v5/", key="")
    assert (done.returncode, counts["users"]) == (0, (0, 3, 0)), done.stderr
    assert "emqx eval" in done.stderr and "--hash-function sha256 --salt-position suffix" in done.stderr
    assert "s3cret" not in done.stderr


def test_a_refused_item_is_named_and_the_others_are_copied(emqx, start):
    emqx.paged["/rules"][1]["sql"] = 'SELECT no_such_function(1) FROM "t"'
    emqx.paged[f"{ACL}/users"][0]["rules"][0]["novelty"] = 1
    del emqx.plain["/mqtt/retainer/message/c"]["payload"]
    broker = start(text=SETTINGS)
    broker.expect_log("config_refused")
    done, counts = run_import(broker, emqx.url)
    assert done.returncode == 1
    assert [counts[it] for it in ("acl_rules", "retained_messages", "rules_and_bridges")] == [
        (0, 0, 6),
        (2, 1, 1),
        (4, 0, 1),
    ]
    for subject in ("ACL rules", "retained message c", "rules r1"):
        assert f"error: {subject}: " in done.stderr


@pytest.mark.parametrize("emqx", ["https"], indirect=True)
def test_emqx_must_be_trusted_and_accept_the_key(emqx, start):
    broker = start(text=SETTINGS)
    trusted = ["--emqx-cacert", str(transports.certificates() / "ca.pem")]
    for more, key, cause in (([], KEY, "certificate"), (trusted, "a:b", "refuses the API key"), ([], "", "--emqx-key")):
        done, _ = run_import(broker, emqx.url, *more, key=key)
        assert done.returncode == 2 and cause in done.stderr, done.stderr
    assert run_import(broker, emqx.url, *trusted)[0].returncode == 0


class Updated(list):
    """Rows in the order of publishing: after each request for a page, the oldest is published again."""

    def __getitem__(self, page):
        rows = super().__getitem__(page)
        self.append(self.pop(0))
        return rows


def test_retained_messages_that_change_meanwhile_are_copied_and_run_no_rule(emqx, start):
    emqx.paged["/mqtt/retainer/messages"] = Updated({"topic": f"d/{number}"} for number in range(13))
    emqx.plain |= {f"/mqtt/retainer/message/d/{number}": {"qos": 1, "payload": "e30="} for number in range(13)}
    broker = start(text=SETTINGS)
    ok(broker, "POST", "/rules", {"id": "all", "sql": 'SELECT * FROM "#"'})
    done, counts = run_import(broker, emqx.url)
    assert (done.returncode, counts["retained_messages"]) == (0, (13, 0, 0)), done.stderr
    assert len(ok(broker, "GET", "/mqtt/retainer/messages")["data"]) == 13
    assert ok(broker, "GET", "/rules/all/metrics")["metrics"]["matched"] == 0

    # With twelve rows, the same one escapes every pass.
    emqx.paged["/mqtt/retainer/messages"].pop()
    done, _ = run_import(broker, emqx.url)
    assert done.returncode == 1 and "only 11 of 12 rows" in done.stderr, done.stderr
