"""Clients that somebody else knows: the broker asks, and nobody waits for whoever does not answer."""

import signal
import time

import pytest

import wire
from backends import Http
from broker import until
from test_api import api, run
from test_cluster import form

pytestmark = [pytest.mark.skein, pytest.mark.access]
BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, SERVER_UNAVAILABLE, SERVER_BUSY = 0x86, 0x87, 0x88, 0x89
SESSION_TAKEN_OVER = 0x8E
CONNECTION_RATE_EXCEEDED, MAXIMUM_CONNECT_TIME = 0x9F, 0xA0


@pytest.fixture
def http():
    """Starts HTTP servers: `http(decide)`."""
    running = []

    def one(decide):
        running.append(Http(decide))
        return running[-1]

    yield one
    for server in running:
        server.stop()


def allow(**more):
    return {"result": "allow"} | more


def by_password(fields):
    """Whoever has his name for a password is let in; with what comes from that."""
    if fields["username"] != fields["password"]:
        return {"result": "deny"}
    return {
        "root": allow(is_superuser=True),
        "soon": allow(expire_at=time.time() + 4),
        "bound": allow(acl=[{"permission": "allow", "action": "publish", "topic": "up/${clientid}"}]),
        "plain": 204,
        "other": allow(clientid_override="device-7"),
        "unknown": 404,
    }.get(fields["username"], allow())


def test_who_a_client_is_and_what_comes_with_it(start, http, tmp_path):
    (tmp_path / "acl").write_text("allow user alice publish a\nallow user plain publish a\n")
    server = http(by_password)
    asks = {"url": server.url("/mqtt/${clientid}"), "headers": {"authorization": "Bearer x"}}
    settings = {"authentication": [{"backend": "http", "http": asks}], "authorization.sources": [{"path": str(tmp_path / "acl")}]}
    broker = start(settings)

    def rights(user):
        """May it publish `a`, `b` and `up/c`?"""
        client = broker.client("c", user=user, password=user.encode())
        return [client.publish(topic, b"", 1).code != NOT_AUTHORIZED for topic in ("a", "b", "up/c")]

    assert rights("alice") == [True, False, False]
    path, headers, fields = server.asked[0]
    assert path == "/mqtt/c" and headers["authorization"] == "Bearer x"
    assert fields == {"clientid": "c", "username": "alice", "password": "alice", "peerhost": "127.0.0.1"}
    assert rights("plain") == [True, False, False]
    assert rights("root") == [True, True, True]
    assert rights("bound") == [False, False, True]
    other = broker.client("c", user="other", password=b"other")
    twin = broker.client("device-7", user="alice", password=b"alice")
    other.expect_disconnect(SESSION_TAKEN_OVER)
    twin.close()
    for user, password in (("alice", b"x"), ("alice", b"\xff")):
        broker.dial().connect("c", code=BAD_USER_NAME_OR_PASSWORD, user=user, password=password)
    broker.dial().connect("c", code=SERVER_UNAVAILABLE, user="unknown", password=b"unknown")
    broker.client("d", user="soon", password=b"soon").expect_disconnect(MAXIMUM_CONNECT_TIME)


@pytest.mark.core
def test_names_that_would_be_more_than_names(start, http):
    server = http(by_password)
    asks = {"url": server.url("/a/${username}"), "method": "get", "body": {"username": "${username}", "password": "${password}"}}
    broker = start({"authentication": [{"backend": "http", "http": asks}]})
    for name in ("a&username=root&password=root", "a/../../root", "a?b#c", "x y\u00fc%2e", "${password}"):
        broker.client(user=name, password=name.encode())
        path, _, fields = server.asked[-1]
        assert fields == {"username": name, "password": name}
        assert path.split("?")[0].count("/") == 2, path
    asked = len(server.asked)
    broker.dial().connect(code=BAD_USER_NAME_OR_PASSWORD, user="..", password=b"..")
    assert len(server.asked) == asked, "that would be another question"


def test_a_backend_that_hangs_costs_nobody_else_anything(start, http, tmp_path, at_most):
    (tmp_path / "users").write_text("bob:$plain$builder\n")
    server = http(by_password)
    hanging = {"backend": "http", "http": {"url": server.url()}, "questions": {"timeout": "3s"}}
    broker = start({"authentication": [{"file": str(tmp_path / "users")}, hanging]})
    broker.expect_log("A backend does not answer")
    bob = broker.client("bob", user="bob", password=b"builder")
    server.hangs = True
    crowd = [broker.dial() for _ in range(200)]
    begin = time.monotonic()
    for number, client in enumerate(crowd):
        client.send(wire.connect(wire.V5, f"c{number}", user="alice", password=b"alice"))
    waited = 0
    while time.monotonic() - begin < 2:
        sent = time.monotonic()
        bob.send(wire.PING)
        bob.expect(wire.PINGRESP)
        broker.client(user="bob", password=b"builder").close()
        waited = max(waited, time.monotonic() - sent)
    assert waited < at_most(1.5), "less than one question takes"
    # On a machine that is busy itself, some have waited for too long.
    assert {client.expect(wire.CONNACK).code for client in crowd} <= {SERVER_UNAVAILABLE, SERVER_BUSY}
    assert time.monotonic() - begin < at_most(9), "after five questions nobody waits"
    assert broker.metrics()['skein_backend_up{backend="authentication[1]"}'] == 0
    server.hangs = False
    server.goes_on.set()

    def is_back():
        client = broker.dial()
        client.send(wire.connect(wire.V5, "alice", user="alice", password=b"alice"))
        return client.expect(wire.CONNACK).code == 0

    until(is_back, "it is asked again", pause=0.2)


def test_who_guesses_at_many_passwords_at_once_learns_of_few(start, http):
    server = http(by_password)
    settings = {"authentication": [{"backend": "http", "http": {"url": server.url()}}], "authentication_settings.wrong_passwords.free": 2}
    broker = start(settings | {"authentication_settings.wrong_passwords.delay": "1m"})
    crowd = [broker.dial() for _ in range(200)]
    for number, client in enumerate(crowd):
        password = b"alice" if number == 199 else b"%d" % number
        client.send(wire.connect(wire.V5, f"c{number}", user="alice", password=password))
    codes = [client.expect(wire.CONNACK).code for client in crowd]
    assert codes.count(BAD_USER_NAME_OR_PASSWORD) == 3 and codes.count(CONNECTION_RATE_EXCEEDED) == 197


@pytest.mark.parametrize("more", [{}, {"clientid": "${clientid}"}])
def test_a_repeated_password_counts_every_time_if_the_backend_judges_it(start, http, more):
    body = {"username": "${username}", "password": "${password}"} | more
    settings = {"authentication": [{"backend": "http", "http": {"url": http(by_password).url(), "body": body}}]}
    broker = start(settings | {"authentication_settings.wrong_passwords.delay": "1m", "authentication_settings.wrong_passwords.free": 2})
    for _ in range(3):
        broker.dial().connect("c", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=b"old")
    broker.dial().connect("c", code=CONNECTION_RATE_EXCEEDED, user="alice", password=b"alice")


def test_what_clients_may_do_is_asked_once_for_a_while(start, http, tmp_path, version):
    (tmp_path / "acl").write_text("allow all publish,subscribe free/#\n")
    (tmp_path / "behind").write_text("allow all publish behind\n")
    server = http(lambda fields: {"result": {"mine": "allow", "behind": "ignore"}.get(fields["topic"].split("/")[0], "deny")})
    sources = [{"path": str(tmp_path / "acl")}, {"type": "http", "http": {"url": server.url()}}, {"path": str(tmp_path / "behind")}]
    broker = start({"authorization.sources": sources})
    reader, writer = (broker.client(name, version=version) for name in "cd")
    assert list(reader.subscribe(("free/x", 0), ("mine/#", 1), ("#", 0), ("behind", 0)).codes)[:2] == [0, 1]
    assert [fields["topic"] for _, _, fields in server.asked] == ["mine/#", "#", "behind"]
    assert server.asked[0][2] == {"clientid": "c", "username": "", "peerhost": "127.0.0.1", "action": "subscribe", "topic": "mine/#", "qos": "1", "retain": ""}
    server.asked.clear()
    for _ in range(50):
        writer.send(wire.publish("mine/x", b"1", version=version))
    codes = [writer.publish(topic, b"2", 1).code for topic in ("free/x", "behind", "other")]
    assert version != wire.V5 or codes[2] == NOT_AUTHORIZED != codes[1]
    for payload in [b"1"] * 50 + [b"2"]:
        assert reader.expect(wire.PUBLISH).payload == payload
    assert [fields["topic"] for _, _, fields in server.asked] == ["mine/x", "behind", "other"]


def test_a_new_rule_has_others_judge_what_clients_have(start, http, tmp_path):
    rules, allowed = tmp_path / "acl", {"a", "b", "c"}
    rules.write_text("allow all subscribe a,b\n")
    server = http(lambda fields: 503 if server.is_down else {"result": "allow" if fields["topic"] in allowed else "deny"})
    server.is_down = False
    broker = start({"authorization.sources": [{"path": str(rules)}, {"type": "http", "http": {"url": server.url()}}]})
    client, writer = broker.client("reader"), broker.client("writer")
    assert list(client.subscribe(("a", 0), ("b", 0), ("c", 0)).codes) == [0, 0, 0]
    server.asked.clear()
    allowed -= {"b", "c"}
    # Nothing changes for the last one, so that nobody is asked about it.
    rules.write_text("allow all publish a,b,c\n")
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: broker.counter("client.revoked") == 1, "the server denies one")
    assert sorted(fields["topic"] for _, _, fields in server.asked) == ["a", "b"]
    for topic in ("b", "a", "c"):
        writer.publish(topic, b"x", 1)
    assert [client.expect(wire.PUBLISH).topic for _ in range(2)] == ["a", "c"]
    # Who is silent takes nothing away.
    broker.expect_log("A backend does not answer")
    server.asked.clear()
    server.is_down = True
    assert api(broker, "DELETE", "/authorization/cache")[0] == 200
    until(lambda: server.asked, "it is asked about everything")
    writer.publish("c", b"x", 1)
    assert client.expect(wire.PUBLISH).topic == "c"


def test_an_answer_that_makes_no_sense_is_no_denial_that_disconnects(start, http):
    server = http(lambda _: 500)
    settings = {"authorization.sources": [{"type": "http", "http": {"url": server.url()}}], "authorization.deny_action": "disconnect"}
    broker = start(settings)
    broker.expect_log("A backend's response is unusable, so a client is refused")
    client = broker.client("c")
    assert [client.publish("t", b"x", 1).code for _ in range(2)] == [0x83] * 2


@pytest.mark.core
def test_what_is_known_of_one_client_can_be_forgotten(start, http):
    allowed = {"a", "pay"}
    server = http(lambda fields: {"result": "allow" if fields["topic"] in allowed else "deny"})
    cache = {"authorization.cache.excludes": ["pay/#"]}
    broker = start({"authorization.sources": [{"type": "http", "http": {"url": server.url()}}], **cache})
    clients = [broker.client(name) for name in ("one", "two")]
    for client in clients:
        for topic in ("a", "a", "pay", "pay"):
            assert client.publish(topic, b"", 1).code in (0, 0x10)
    assert [fields["topic"] for _, _, fields in server.asked] == ["a", "pay", "pay"] * 2
    allowed.clear()
    assert api(broker, "DELETE", "/clients/nobody/authorization/cache")[0] == 404
    run(broker, "acl", "clear-cache", "one")
    assert clients[0].publish("a", b"", 1).code == NOT_AUTHORIZED
    assert clients[1].publish("a", b"", 1).code in (0, 0x10)
    run(broker, "acl", "clear-cache")
    assert clients[1].publish("a", b"", 1).code == NOT_AUTHORIZED


@pytest.mark.stable_cluster
def test_all_nodes_forget_what_was_said(start, tmp_path, idle, http):
    allowed = {"a"}
    server = http(lambda fields: {"result": "allow" if fields["topic"] in allowed else "deny"})
    nodes = form(start, tmp_path, idle, {"authorization.sources": [{"type": "http", "http": {"url": server.url()}}]})
    clients = [broker.client(f"c{number}") for number, broker in enumerate(nodes)]
    for client in clients:
        assert client.publish("a", b"", 1).code in (0, 0x10)
    allowed.clear()
    for client in clients:
        assert client.publish("a", b"", 1).code in (0, 0x10), "it is remembered"
    run(nodes[0], "acl", "clear-cache")
    for client in clients:
        until(lambda: client.publish("a", b"", 1).code == NOT_AUTHORIZED, "its node asks again")
