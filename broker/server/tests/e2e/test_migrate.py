"""`skein config migrate`: a translated configuration admits and refuses the clients that the original does."""

import os
import socket
import subprocess

import pytest

import transports
import wire
from backends import Http
from bridges import await_status
from broker import HOST, binary, free_port, until
from databases import SECRET, Server
from raw import RawClient
from reservations import DEFAULT_API_PORT, PORTS

pytestmark = [pytest.mark.skein, pytest.mark.management]


def skein(folder, *arguments, **variables):
    command = [binary(), *arguments]
    return subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=60, cwd=folder, env=os.environ | variables
    )


def migrated(folder, broker, file, **variables) -> str:
    """The translation of `file`, which `config check` accepts."""
    done = skein(folder, "config", "migrate", "--from", broker, file, **variables)
    assert done.returncode == 0, done.stderr
    (folder / "migrated.conf").write_text(done.stdout)
    checked = skein(folder, "config", "check", "migrated.conf")
    assert checked.returncode == 0, checked.stdout
    return done.stdout


def admits(port, certificate=None, **login) -> bool:
    kind, context = ("ssl", transports.tls(certificate)) if certificate else ("tcp", None)
    with RawClient((HOST, port), kind=kind, context=context) as client:
        client.send(wire.connect(wire.V5, "probe", **login))
        return client.expect(wire.CONNACK).code == 0


def may_publish(port, topic, **login) -> bool:
    with RawClient((HOST, port)) as client:
        client.connect("c1", **login)
        return client.publish(topic, qos=1).code < 0x80


class Mosquitto(Server):
    """Five listeners with settings of their own."""

    kind = "mosquitto"

    def prepare(self):
        self.run("mosquitto_passwd", "-b", "-c", "passwords", "bob", SECRET)
        self.write("acl", "topic write lobby\nuser bob\ntopic b/#\ntopic deny b/secret\npattern write c/%c\n")
        self.ports = [self.port, *(free_port() for _ in range(4))]
        self.write("mosquitto.conf", self.configuration(self.ports))

    def configuration(self, ports):
        tls = "certfile server.pem\nkeyfile server.key\ncafile ca.pem\nrequire_certificate true\n"
        settings = [
            "allow_anonymous true",
            "password_file passwords\nacl_file acl",
            "password_file passwords\nacl_file acl\nallow_anonymous true",
            f"{tls}password_file passwords",
            f"{tls}password_file passwords\nuse_identity_as_username true",
        ]
        listeners = (f"listener {port} {HOST}\n{text}\n" for port, text in zip(ports, settings, strict=True))
        return "per_listener_settings true\n" + "".join(listeners)

    def command(self):
        return ["mosquitto", "-c", "mosquitto.conf"]

    def is_ready(self):
        # It opens its listeners one by one.
        return super().is_ready() and " running\n" in (self.folder / "log").read_text()


@pytest.fixture
def mosquitto():
    server = Mosquitto()
    yield server
    server.remove()


def decisions(ports) -> dict:
    bob = {"user": "bob", "password": SECRET}
    logins = {"anonymous": {}, "bob": bob, "wrong": bob | {"password": "x"}, "name": {"user": "bob"}}
    found = {}
    for number, port in enumerate(ports):
        for name, login in logins.items():
            # Mosquitto ignores a password beside a certificate's identity, and Skein checks it.
            if number < 4 or name == "anonymous":
                found[number, name] = admits(port, "client" if number >= 3 else None, **login)
    for number, name in ((0, "anonymous"), (1, "bob"), (2, "bob"), (2, "anonymous")):
        for topic in ("lobby", "b/1", "b/secret", "c/c1", "c/c2"):
            found[number, name, topic] = may_publish(ports[number], topic, **logins[name])
    return found


def deliveries(ports) -> list:
    """What a restricted user is granted and receives."""
    with RawClient((HOST, ports[0])) as writer, RawClient((HOST, ports[1])) as reader:
        writer.connect("writer")
        reader.connect("reader", user="bob", password=SECRET)
        codes = [reader.subscribe(it).code for it in ("#", "b/secret")]
        for topic in ("lobby", "b/secret", "b/1"):
            writer.publish(topic, qos=1)
        return [*codes, reader.message().topic]


def test_skein_decides_like_mosquitto(mosquitto, start):
    expected = decisions(mosquitto.ports)
    assert expected[1, "bob", "b/1"] and not expected[1, "bob", "b/secret"] and not expected[3, "anonymous"]
    ports = [free_port() for _ in mosquitto.ports]
    mosquitto.write("copy.conf", mosquitto.configuration(ports))
    broker = start(text=migrated(mosquitto.folder, "mosquitto", "copy.conf"))
    broker.expect_log("config_warning.*by taking its client ID")
    assert decisions(ports) == expected
    assert deliveries(ports) == deliveries(mosquitto.ports) == [0, 0, "b/1"]


def test_a_listener_on_the_default_api_port_is_refused_and_no_test_gets_that_port(tmp_path):
    (tmp_path / "m.conf").write_text(f"listener {DEFAULT_API_PORT} {HOST}\n")
    done = skein(tmp_path, "config", "migrate", "--from", "mosquitto", "m.conf")
    assert done.returncode == 1 and "already used by `api.bind`" in done.stderr
    assert DEFAULT_API_PORT not in PORTS


def test_a_websocket_listener_of_mosquitto_serves_any_path(start, tmp_path):
    port = free_port()
    (tmp_path / "m.conf").write_text(f"listener {free_port()} {HOST}\nlistener {port} {HOST}\nprotocol websockets\n")
    start(text=migrated(tmp_path, "mosquitto", "m.conf"))
    for path in (b"/", b"/mqtt", b"/a/b?c=d"):
        with socket.create_connection((HOST, port), 10) as stream:
            stream.sendall(transports.request().replace(b"/mqtt", path, 1))
            assert transports.read_head(stream).startswith(b"HTTP/1.1 101 ")


def test_an_http_service_of_emqx_decides_about_clients_without_a_password(start, tmp_path, request):
    admitted = {("meter", "")}
    service = Http(lambda it: {"result": "allow" if (it["username"], it["password"]) in admitted else "deny"})
    request.addfinalizer(service.stop)
    port = free_port()
    (tmp_path / "emqx.conf").write_text(
        f"""listeners {{ tcp.default.bind = "{HOST}:{port}", ws.default.enable = false }}
            authentication {{ mechanism = password_based, backend = http, url = "{service.url()}" }}"""
    )
    start(text=migrated(tmp_path, "emqx", "emqx.conf"))
    assert admits(port, user="meter") and not admits(port, user="other") and not admits(port)
    admitted.add(("", ""))
    assert admits(port)


def test_the_summary_begins_with_what_changes_and_a_rule_without_actions_fails(tmp_path):
    (tmp_path / "emqx.conf").write_text(
        """node.cookie = x
           actions.rabbitmq.out.connector = out
           rule_engine.rules.r { sql = "SELECT * FROM \\"t\\"", actions = ["rabbitmq:out"] }"""
    )
    done = skein(tmp_path, "config", "migrate", "--from", "emqx", "emqx.conf")
    changes, tasks, others = done.stderr.split("\n\n")
    assert changes.startswith("What will behave differently:\nwarning: rule_engine.rules.r: no action is left")
    assert "actions.rabbitmq.out" in changes and "cluster.hocon" in tasks and "node.cookie" in others
    assert done.returncode == 0 and "SELECT" in done.stdout


def test_a_bridge_forwards_both_ways_without_a_loop(mosquitto, start, tmp_path):
    port = free_port()
    (tmp_path / "mosquitto.conf").write_text(
        f"listener {port} {HOST}\nallow_anonymous true\nconnection up\naddress {HOST}:{mosquitto.port}\n"
        'topic # out 1 out/ site/\ntopic cmd/# in 1 "" site/\ntopic shared both 1\n'
    )
    broker = start(text=migrated(tmp_path, "mosquitto", "mosquitto.conf"))
    for path in ("/actions/mqtt:up", "/sources/mqtt:up_in_2", "/sources/mqtt:up_in_3"):
        await_status(broker, path)
    with RawClient((HOST, port)) as local, RawClient((HOST, mosquitto.port)) as remote:
        local.connect("local")
        remote.connect("remote")
        local.subscribe("cmd/#", "shared")
        # Option 8: the retain flag as published.
        remote.subscribe(("site/a", 8), "shared")
        remote.send(wire.publish("site/cmd/x", b"\xff", 0, None, False))
        message = local.message()
        assert (message.topic, message.payload) == ("cmd/x", b"\xff")
        remote.send(wire.publish("shared", b"down", 0, None, False))
        assert local.message().payload == remote.message().payload == b"down"
        # Had `down` been sent back, it would arrive before this.
        local.publish("out/a", b"\xfe", qos=2, retain=True)
        message = remote.message()
        assert (message.topic, message.payload, message.flags & 1) == ("site/a", b"\xfe", 1)


def test_a_dead_uplink_does_not_stop_local_clients(start, tmp_path):
    port = free_port()
    (tmp_path / "mosquitto.conf").write_text(
        f"listener {port} {HOST}\nallow_anonymous true\nconnection up\naddress {HOST}:{free_port()}\ntopic # out 0\n"
    )
    small = "actions.mqtt.up.resource_opts.max_buffer_bytes = 1MB\n"
    broker = start(text=migrated(tmp_path, "mosquitto", "mosquitto.conf") + small)
    broker.expect_log("bridge_down")
    with RawClient((HOST, port), wire.V311) as switch, RawClient((HOST, port), wire.V311) as lamp:
        switch.connect("switch")
        lamp.connect("lamp")
        lamp.subscribe(("lamp", 1))
        for _ in range(40):
            switch.publish("lamp", bytes(100_000), qos=1)
            assert len(lamp.message().payload) == 100_000
    until(lambda: broker.counter("messages.discarded.buffer_full"), "the buffer has overflowed")


@pytest.mark.core
def test_an_emqx_configuration_keeps_its_users_and_rules(start, tmp_path):
    port, etc = free_port(), tmp_path / "etc"
    etc.mkdir()
    (tmp_path / "data" / "configs").mkdir(parents=True)
    (etc / "emqx.conf").write_text("node { name = mqtt@127.0.0.1, cookie = x }\nlisteners.ws.default.enable = false\n")
    (etc / "acl.conf").write_text('{deny, {username, "ada"}, publish, ["cmd/#"]}.\n')
    (etc / "users.csv").write_text("user_id,password,is_superuser\nada,pw,false\n")
    (tmp_path / "data" / "configs" / "cluster.hocon").write_text(
        """authentication = [{mechanism = password_based, backend = built_in_database
             bootstrap_file = "${EMQX_ETC_DIR}/users.csv", precondition = "regex_match(clientid, '^c|probe')"}]
           authorization.no_match = allow
           bridges.webhook.w { url = "http://127.0.0.1:9", enable = false, body = "${payload}" }
           rule_engine.rules.r { sql = "SELECT * FROM \\"t\\"", actions = ["webhook:w"] }"""
    )
    text = migrated(tmp_path, "emqx", "etc/emqx.conf", EMQX_LISTENERS__TCP__DEFAULT__BIND=f"{HOST}:{port}")
    broker = start(text=text)
    ada = {"user": "ada", "password": "pw"}
    assert admits(port, **ada) and not admits(port) and not admits(port, user="ada", password="x")
    assert may_publish(port, "a", **ada) and not may_publish(port, "cmd/a", **ada)
    assert "http:w" in broker.get("/api/v5/rules/r")


def test_nothing_is_printed_if_a_restriction_would_be_lost(tmp_path):
    (tmp_path / "m.conf").write_text("listener 1883\nplugin /usr/lib/acl.so\n")
    done = skein(tmp_path, "config", "migrate", "--from", "mosquitto", "m.conf")
    assert (done.returncode, done.stdout) == (1, "") and "error: plugin:" in done.stderr


@pytest.mark.core
def test_a_translation_that_would_not_start_is_printed_and_fails(tmp_path):
    (tmp_path / "m.conf").write_text("listener 1883\npassword_file gone\n")
    done = skein(tmp_path, "config", "migrate", "--from", "mosquitto", "m.conf")
    assert done.returncode == 1 and "gone" in done.stdout and "error: `authentication[0].file`" in done.stderr


@pytest.mark.parametrize("command", ["config check", "run --config"])
@pytest.mark.parametrize("broker, text", [("emqx", "node.cookie = x"), ("mosquitto", "listener 1883")])
def test_another_brokers_file_is_recognized(tmp_path, command, broker, text):
    (tmp_path / "a.conf").write_text(text)
    done = skein(tmp_path, *command.split(), "a.conf")
    assert done.returncode == 1 and f"`skein config migrate --from {broker} a.conf`" in done.stdout + done.stderr


def test_emqx_variables_get_a_warning_without_their_values(start):
    variables = {"EMQX_NODE__COOKIE": "hush"}
    broker = start(environment=variables)
    broker.expect_log("emqx_variables_ignored")
    until(lambda: "EMQX_NODE__COOKIE" in broker.log(), "the warning")
    checked = broker.cli("config", "check", "skein.conf", environment=variables)
    assert checked.returncode == 0 and "EMQX_NODE__COOKIE" in checked.stdout
    assert "hush" not in broker.log() + checked.stdout


def test_a_single_authenticator_is_a_chain_of_one(start):
    broker = start(text="authentication { mechanism = password_based, backend = built_in_database }")
    assert "password_based:built_in_database" in broker.get("/api/v5/authentication")
    assert not admits(broker.port)
