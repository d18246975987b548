"""Who may connect, and what may they do: with the binary, files, signals, and clients of other people."""

import base64
import hashlib
import hmac
import json
import queue
import shutil
import signal
import socket
import subprocess
import time

import paho.mqtt.client as paho
import pytest

import wire
from broker import HOST, free_port, until
from raw import DEADLINE, RawClient
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.access]
BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, BANNED, ADMINISTRATIVE_ACTION, MAXIMUM_CONNECT_TIME = 0x86, 0x87, 0x8A, 0x98, 0xA0
PACKET_ID_NOT_FOUND, QUOTA_EXCEEDED, CONNECTION_RATE_EXCEEDED = 0x92, 0x97, 0x9F
ALWAYS_HASH = {"authentication_settings.password_cache": False, "authentication_settings.threads": 1}
READ_AGAIN = "Configuration reloaded"
PASSWORDS = {"alice": "open sesame", "bob": "builder", "root": "toor"}


class Files:
    """A broker whose users, rules and bans are files."""

    def __init__(self, start, folder, rules=None, bans=None, **settings):
        self.users, self.rules, self.bans = folder / "users", folder / "acl", folder / "bans"
        self.users.write_text("".join(f"{name}:$plain${word}\n" for name, word in PASSWORDS.items()) + "op:$plain$x:superuser\n")
        more = {"authentication": [{"file": str(self.users)}]}
        if rules is not None:
            self.rules.write_text(rules)
            more["authorization.sources"] = [{"type": "file", "path": str(self.rules)}]
        self.bans.write_text(bans or "")
        more["banned.file"] = str(self.bans)
        self.broker = start(more | settings)

    def reload(self, expected=READ_AGAIN):
        seen = self.broker.log().count(expected)
        self.broker.process.send_signal(signal.SIGHUP)
        until(lambda: self.broker.log().count(expected) > seen, expected)

    def client(self, user, client_id="", version=wire.V5, **arguments) -> RawClient:
        return self.broker.client(client_id, version, user=user, password=PASSWORDS.get(user, "x").encode(), **arguments)


def from_afar(start, settings=None):
    """A broker that believes what a proxy says about addresses, and a way to connect as if from far away."""
    port = free_port()
    path = "listeners.tcp.proxied"
    proxied = {f"{path}.bind": f"{HOST}:{port}", f"{path}.proxy_protocol": True, f"{path}.trusted_proxies": "127.0.0.1"}
    broker = start(proxied | (settings or {}))

    def dial(version=wire.V5):
        client = RawClient((HOST, port), version)
        broker.clients.append(client)
        client.send(b"PROXY TCP4 203.0.113.7 127.0.0.1 4711 1883\r\n")
        return client

    return dial


@pytest.mark.core_case("v5")
def test_out_of_the_box_only_this_machine_may_connect(start, version):
    dial = from_afar(start)
    refused = {wire.V31: 5, wire.V311: 5, wire.V5: NOT_AUTHORIZED}[version]
    dial(version).connect("c", code=refused)
    dial(version).connect("c", code=refused, user="u", password=b"p")


def test_the_log_tells_how_to_let_others_in(idle):
    idle.start()
    assert f'listeners.tcp.default.bind = \\"0.0.0.0:{idle.port}\\"' in idle.log()
    idle.stop()
    for settings, hint in [
        ({}, "authentication_settings.allow_anonymous = true"),
        ({"authentication_settings.allow_anonymous": True}, "any client that reaches it can connect"),
    ]:
        idle.expect_log("Listener is open to the network")
        idle.settings |= settings | {"listeners.tcp.default.bind": f"0.0.0.0:{idle.port}"}
        idle.start()
        assert hint in idle.log()
        idle.stop()


def test_one_line_lets_anybody_in(start):
    dial = from_afar(start, {"authentication_settings.allow_anonymous": True})
    dial().connect("c")


def test_a_listener_can_do_without_proof(start, tmp_path):
    (tmp_path / "users").write_text("alice:$plain$x\n")
    settings = {"authentication": [{"file": str(tmp_path / "users")}], "listeners.tcp.proxied.enable_authn": False}
    dial = from_afar(start, settings)
    dial().connect("c")
    dial().connect("c", user="alice", password=b"wrong")


def mosquitto(broker, tool, *arguments):
    path = shutil.which(tool)
    assert path, f"{tool} is missing: install the package mosquitto-clients"
    command = [path, "-h", HOST, "-p", str(broker.port), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=30)


@pytest.mark.parametrize("protocol", ["mqttv311", "mqttv5"])
def test_a_user_made_by_the_command_line_connects_with_mosquitto_pub(start, idle, tmp_path, protocol):
    made = subprocess.run([idle.command()[0], "users", "hash", "alice"], input="open sesame\n", capture_output=True, text=True, check=True)
    assert made.stdout.startswith("alice:$argon2id$")
    (tmp_path / "users").write_text(made.stdout)
    broker = start({"authentication": [{"file": str(tmp_path / "users")}]})
    message = ["-V", protocol, "-t", "a", "-m", "hi", "-q", "1"]
    assert mosquitto(broker, "mosquitto_pub", "-u", "alice", "-P", "open sesame", *message).returncode == 0
    for wrong in (["-u", "alice", "-P", "wrong"], ["-u", "nobody", "-P", "open sesame"], ["-u", "alice"], []):
        refused = mosquitto(broker, "mosquitto_pub", *wrong, *message)
        assert refused.returncode != 0, wrong
        told = refused.stderr.lower()
        assert any(words in told for words in ("refused", "not auth", "bad user name")), refused.stderr


@pytest.mark.core_case("v5")
def test_reasons_as_clients_know_them(start, tmp_path, version):
    files = Files(start, tmp_path)
    five = version == wire.V5
    for user, password in (("alice", b"wrong"), ("nobody", b"x")):
        client = files.broker.dial(version)
        client.connect("c", code=BAD_USER_NAME_OR_PASSWORD if five else 4, user=user, password=password)
        client.expect_closed()
    files.broker.dial(version).connect("c", code=NOT_AUTHORIZED if five else 5)
    files.client("alice", "c", version=version)


def test_paho_is_told_what_it_may_not(start, tmp_path):
    files = Files(start, tmp_path, "allow user alice publish,subscribe alice/#\n")
    events = queue.Queue()
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, "c", protocol=paho.MQTTv5)
    client.username_pw_set("alice", PASSWORDS["alice"])
    client.on_connect = lambda _, __, ___, code, ____: events.put(("connect", code.value))
    client.on_publish = lambda _, __, ___, code, ____: events.put(("publish", code.value))
    client.on_subscribe = lambda _, __, ___, codes, ____: events.put(("subscribe", [code.value for code in codes]))
    client.connect(*files.broker.address)
    client.loop_start()
    try:
        assert events.get(timeout=DEADLINE) == ("connect", 0)
        client.subscribe([("alice/x", 1), ("bob/x", 1), ("#", 1)])
        assert events.get(timeout=DEADLINE) == ("subscribe", [1, NOT_AUTHORIZED, NOT_AUTHORIZED])
        for qos in (1, 2):
            client.publish("bob/x", "x", qos)
            # paho answers a PUBREC that refuses with a PUBREL, and tells what comes of that: there is no such packet.
            told = NOT_AUTHORIZED if qos == 1 else PACKET_ID_NOT_FOUND
            assert events.get(timeout=DEADLINE) == ("publish", told)
            client.publish("alice/x", "x", qos)
            assert events.get(timeout=DEADLINE)[1] in (0, 0x10)
    finally:
        client.disconnect()
        client.loop_stop()


def test_rules_hold_for_wills_and_superusers_are_above_them(start, tmp_path):
    files = Files(start, tmp_path, "allow user alice publish will/${clientid}\n")
    will = wire.Will("will/c", b"bye")
    files.client("alice", "c", will=will)
    password = PASSWORDS["alice"].encode()
    files.broker.dial().connect("d", code=NOT_AUTHORIZED, user="alice", password=password, will=will)
    operator = files.client("op")
    assert list(operator.subscribe(("#", 0)).codes) == [0]


def test_who_tries_what_he_may_not_can_lose_the_connection(start, tmp_path, version):
    files = Files(start, tmp_path, "allow all subscribe mine\n", **{"authorization.deny_action": "disconnect"})
    client = files.client("alice", "c", version=version)
    client.subscribe(("mine", 0))
    client.send(wire.publish("mine", b"x", version=version))
    client.expect_disconnect(NOT_AUTHORIZED)


def test_denials_are_told_with_their_reasons(start, tmp_path):
    files = Files(start, tmp_path, "allow user alice publish mine\n# nobody\ndeny all publish secret\n", bans="user bob\n")
    client = files.client("alice", "c")
    client.publish("mine", b"", 1)
    for topic in ("secret", "other", "other"):
        assert client.publish(topic, b"", 1).code == NOT_AUTHORIZED
    files.broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=b"wrong")
    files.broker.dial().connect("e", code=BANNED, user="bob", password=b"x")

    def denials():
        page = api(files.broker, "GET", "/audit?kind=denial")[1]["data"]
        return {(row["clientid"], row["action"], row.get("topic"), row["reason"]) for row in page}

    expected = {
        ("c", "publish", "secret", f"{files.rules} line 3: `deny all publish secret`"),
        ("d", "connect", None, "`authentication[0]` refuses it: wrong password"),
        ("e", "connect", None, "the ban `user bob`"),
    }
    until(lambda: denials() == expected, "each is told of once; those that follow within a minute are told together")
    assert "A client's request was denied" in files.broker.log()
    assert f"denied publish secret: {files.rules} line 3" in run(files.broker, "audit")


@pytest.mark.core_case("2")
@pytest.mark.parametrize("shards", [1, 2])
def test_new_rules_hold_for_clients_that_are_there(start, tmp_path, shards):
    files = Files(start, tmp_path, "allow all\n", **{"node.shards": shards})
    readers = [files.client("alice", f"reader{number}") for number in range(8)]
    for reader in readers:
        reader.subscribe(("news", 0), ("secret", 0))
    writer = files.client("bob", "writer")
    files.rules.write_text("deny user alice subscribe secret\nallow all\n")
    files.reload()
    until(lambda: files.broker.counter("client.revoked") == len(readers), "all subscriptions are revoked")
    until(lambda: "deny user alice subscribe secret" in files.broker.log(), "the log tells which rule is new")
    writer.publish("secret", b"1", 1)
    writer.publish("news", b"2", 1)
    for reader in readers:
        assert reader.expect(wire.PUBLISH).payload == b"2"


def test_rules_can_be_for_all_listeners_of_a_zone(start, tmp_path):
    (tmp_path / "acl").write_text("deny listener zone:outside publish a\nallow all\n")
    port = free_port()
    outside = {"listeners.tcp.more.bind": f"{HOST}:{port}", "listeners.tcp.more.zone": "outside", "zones.outside.limits.max_connections": 9}
    broker = start(outside | {"authorization.sources": [{"path": str(tmp_path / "acl")}]})
    clients = [RawClient((HOST, port)), broker.dial()]
    codes = []
    for name, client in zip("ab", clients):
        client.connect(name)
        codes.append(client.publish("a", b"", 1).code)
    clients[0].close()
    assert codes[0] == NOT_AUTHORIZED != codes[1]


@pytest.mark.core
def test_bans_hold_for_clients_that_are_there(start, tmp_path):
    files = Files(start, tmp_path)
    alice, bob = files.client("alice", "a"), files.client("bob", "b")
    files.bans.write_text("user alice\n")
    files.reload()
    alice.expect_disconnect(ADMINISTRATIVE_ACTION)
    files.broker.dial().connect("a", code=BANNED, user="alice", password=PASSWORDS["alice"].encode())
    bob.publish("t", b"", 1)
    files.bans.write_text("user alice until 2001-01-01T00:00:00Z\n")
    files.reload()
    files.client("alice", "a")


def test_files_that_can_not_be_used_change_nothing(start, tmp_path):
    files = Files(start, tmp_path, "allow all\n")
    files.broker.expect_log("can't be applied")
    files.rules.write_text("allow all\npermit bob\n")
    files.reload("The configuration can't be applied")
    assert "line 2: a rule must begin with" in files.broker.log()
    assert files.client("alice").publish("t", b"", 1).code in (0, 0x10)


def test_a_file_that_can_not_be_used_keeps_the_broker_from_starting(idle):
    idle.settings["authorization.sources"] = [{"path": "nowhere"}]
    idle.spawn()
    assert idle.process.wait(20) == 1
    assert "`authorization.sources[0].path`: can't read nowhere" in idle.log()
    idle.process = None


def token(secret, **claims):
    def part(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    signed = part(b'{"alg":"HS256","typ":"JWT"}') + b"." + part(json.dumps(claims).encode())
    return signed + b"." + part(hmac.digest(secret, signed, hashlib.sha256))


def test_an_attribute_places_a_client_and_counts_for_its_tenant(start, tmp_path):
    attributes = [{"set_as_attr": "tenant", "expression": "nth(1, tokens(username, '-'))"}, {"set_as_attr": "site", "expression": "user_property.site"}]
    rules = "deny attribute site south publish secret\nallow all publish,subscribe ${client_attrs.site}/#, secret\n"
    tenants = {"tenants.attribute": "tenant", "tenants.isolate": False, "tenants.max_connections": 2, "listeners.tcp.default.mountpoint": "of/${client_attrs.tenant}/"}
    files = Files(start, tmp_path, rules, **{"mqtt.client_attrs_init": attributes}, **tenants)
    files.users.write_text("".join(f"{name}:$plain$x\n" for name in ("acme-1", "acme-2", "globex-1", "-")))
    files.reload()

    def client(name, site):
        return files.broker.client(name, user=name, password=b"x", props={"user": [("site", site)]})

    north, south, other = client("acme-1", "north"), client("acme-2", "south"), client("globex-1", "north")
    for reader in (north, other):
        assert list(reader.subscribe(("north/#", 0), ("south/#", 0), ("secret", 0)).codes) == [0, NOT_AUTHORIZED, 0]
    assert south.publish("secret", b"", 1).code == NOT_AUTHORIZED
    north.publish("north/a", b"1")
    assert north.expect(wire.PUBLISH).topic == "north/a"
    other.quiet()
    shown = api(files.broker, "GET", "/clients/acme-1")[1]
    assert (shown["client_attrs"], shown["mountpoint"]) == ({"tenant": "acme", "site": "north"}, "of/acme/")
    files.broker.dial().connect("third", code=QUOTA_EXCEEDED, user="acme-1", password=b"x")
    files.broker.dial().connect("nobody", code=NOT_AUTHORIZED, user="-", password=b"x")
    south.close()
    until(lambda: api(files.broker, "GET", "/clients/acme-2")[0] == 404, "its place is free")
    client("acme-2", "north")


def test_a_user_that_a_file_drops_or_demotes_is_disconnected_without_a_forbidden_will(start, tmp_path):
    files = Files(start, tmp_path, "allow all publish open\nallow all subscribe #\ndeny all\n")
    watcher = files.client("alice")
    watcher.subscribe(("#", 0))
    revoked = [files.client("bob"), *(files.client("op", will=wire.Will(it)) for it in ("secret", "open"))]
    files.users.write_text("alice:$plain$new\nop:$plain$x\n")
    files.reload()
    for client in revoked:
        client.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert watcher.message().topic == "open"
    watcher.quiet()


def test_a_token_opens_brings_rules_and_ends(start, tmp_path, at_most):
    secret = b"thirty-two bytes or more of chance"
    (tmp_path / "secret").write_bytes(secret + b"\n")
    jwt = {"mechanism": "jwt", "secret_file": str(tmp_path / "secret"), "verify_claims": {"sub": "${username}"}}
    broker = start({"authentication": [jwt]})
    acl = [{"permission": "allow", "action": "publish", "topic": "up/${clientid}"}]
    end = time.time() + 3
    client = broker.client("c", user="u", password=token(secret, sub="u", exp=end, acl=acl))
    assert client.publish("up/c", b"", 1).code in (0, 0x10)
    assert client.publish("up/d", b"", 1).code == NOT_AUTHORIZED
    client.expect_disconnect(MAXIMUM_CONNECT_TIME)
    assert end - 0.1 < time.time() < end + at_most(2)
    for wrong in (token(secret, sub="v"), token(secret, sub="u", exp=end), token(b"x" * 40, sub="u"), b"no token"):
        broker.dial().connect("c", code=BAD_USER_NAME_OR_PASSWORD, user="u", password=wrong)


def test_clients_can_be_let_in_by_what_they_are(start):
    checks = [{"is_match": "clientid == 'gw-9'", "result": "deny"}, {"is_match": "clientid ~ 'gw-.*'", "result": "allow"}]
    broker = start({"authentication": [{"mechanism": "cinfo", "checks": checks}]})
    assert broker.client("gw-1").publish("a", b"", 1).code in (0, 0x10)
    for name in ("gw-9", "other"):
        broker.dial().connect(name, code=BAD_USER_NAME_OR_PASSWORD)


def test_checks_refuse_clients_that_need_not_prove_anything(start):
    checks = [{"is_match": "clientid ~ 'test-.*'", "result": "deny"}]
    broker = start({"authentication": [{"mechanism": "cinfo", "checks": checks}], "authentication_settings.allow_anonymous": True})
    broker.client("c").quiet()
    broker.dial().connect("test-1", code=BAD_USER_NAME_OR_PASSWORD)
    until(lambda: "`cinfo` refuses it" in broker.get("/api/v5/audit?kind=denial"), "the denial names the check")


@pytest.mark.timing
def test_who_waits_for_a_password_keeps_nobody_else_waiting(start, idle, tmp_path):
    made = subprocess.run([idle.command()[0], "users", "hash", "alice"], input="right", capture_output=True, text=True, check=True)
    (tmp_path / "users").write_text(made.stdout + "bob:$plain$builder\n")
    broker = start({"authentication": [{"file": str(tmp_path / "users")}], "authentication_settings.timeout": "1m", **ALWAYS_HASH})
    bob = broker.client("bob", user="bob", password=b"builder")
    crowd = [broker.dial() for _ in range(100)]
    for number, client in enumerate(crowd):
        client.send(wire.connect(wire.V5, f"c{number}", user="alice", password=b"right"))
    waited, deadline = 0, time.monotonic() + 60
    while broker.counter("client.connected") < 60:
        begin = time.monotonic()
        assert begin < deadline, "a hundred passwords take a minute"
        bob.send(wire.PING)
        bob.expect(wire.PINGRESP)
        waited = max(waited, time.monotonic() - begin)
    assert waited < 0.5, "a hundred passwords take seconds"
    for client in crowd:
        assert client.expect(wire.CONNACK, 60).code == 0


@pytest.mark.variant
def test_a_client_that_is_not_checked_in_time_is_told_to_come_again(start, idle, tmp_path, timed):
    made = subprocess.run([idle.command()[0], "users", "hash", "alice"], input="right", capture_output=True, text=True, check=True)
    (tmp_path / "users").write_text(made.stdout)
    broker = start({"authentication": [{"file": str(tmp_path / "users")}], "authentication_settings.timeout": "100ms", **ALWAYS_HASH})
    crowd = [broker.dial() for _ in range(150)]
    for number, client in enumerate(crowd):
        client.send(wire.connect(wire.V5, f"c{number}", user="alice", password=b"right"))
    codes = [client.expect(wire.CONNACK, 60).code for client in crowd]
    assert set(codes) - {0} == {0x89}, codes
    if timed:
        assert 0 in codes


def test_who_guesses_has_to_wait_and_nobody_else(start, tmp_path, version):
    limits = {"authentication_settings.wrong_passwords.free": 2, "authentication_settings.wrong_passwords.delay": "2s"}
    files = Files(start, tmp_path, **limits)
    five = version == wire.V5
    # Who was there before has a count of his own, which is at its end now.
    files.client("bob", "b", version=version)
    for user in ("alice", "bob"):
        for number in range(3):
            files.broker.dial(version).connect("c", code=BAD_USER_NAME_OR_PASSWORD if five else 4, user=user, password=b"guess %d" % number)
        begin = time.monotonic()
        code = CONNECTION_RATE_EXCEEDED if five else 3
        files.broker.dial(version).connect("c", code=code, user=user, password=PASSWORDS[user].encode())
    files.client("root", "r", version=version)
    assert files.broker.metrics()["skein_authentication_delayed_total"] == 2
    time.sleep(max(0, begin + 2.1 - time.monotonic()))
    files.client("alice", "c", version=version)


def test_half_a_connect_needs_no_answer(start, tmp_path):
    """A client that goes while its password is checked leaves nothing behind."""
    files = Files(start, tmp_path)
    for _ in range(20):
        with socket.create_connection(files.broker.address, DEADLINE) as gone:
            gone.sendall(wire.connect(wire.V5, "c", user="alice", password=b"open sesame"))
    until(lambda: files.broker.counter("packets.connect.received") >= 20, "all have been there")
    until(lambda: files.broker.counter("connections.count") == 0, "nobody is left")
    files.client("alice", "c")


@pytest.mark.parametrize("allowed", [True, False])
def test_an_empty_user_name_is_none(start, tmp_path, allowed):
    broker = Files(start, tmp_path, **{"authentication_settings.allow_anonymous": allowed}).broker
    broker.expect_log("denied")
    for blanks in ({"user": ""}, {"user": "", "password": b""}):
        client = broker.dial()
        client.send(wire.connect(**blanks))
        assert (client.expect(wire.CONNACK).code == 0) == allowed
