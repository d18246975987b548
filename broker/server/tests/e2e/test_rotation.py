"""Credential files that change while the broker runs."""

import contextlib
import ssl
import tempfile
import time
from pathlib import Path

import pytest

import quic
import test_gateway_datagrams as mqttsn
import wire
from bridges import action, alarms, await_status, connector, ok, rule
from broker import HOST, free_port, until
from http_target import target  # noqa: F401
from raw import RawClient
from replicated import PERSISTENT, client_led_by, form
from test_api import run
from test_tls_certificates import P256, Authority, connects

pytestmark = [pytest.mark.skein, pytest.mark.access]

WATCHED = {"authentication_settings.watch_files": True}
NOT_AUTHORIZED = 0x87
BANNED = 0x8A
PATIENCE = 40
LISTENERS = {kind: f"listeners.{kind}.default" for kind in ("ssl", "wss", "quic")}
LISTENERS |= {"stomp": "gateway.stomp.listeners.ssl.default", "dtls": "gateway.mqttsn.listeners.dtls.default"}


def project(folder, **files):
    """Updates a volume as Kubernetes does, by swapping one link."""
    version = Path(tempfile.mkdtemp(dir=folder))
    for name, text in files.items():
        (version / name).write_text(text)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..next").symlink_to(version)
    (folder / "..next").rename(folder / "..data")


def admits(broker, user):
    with broker.dial() as client:
        client.send(wire.connect(user=user, password="secret"))
        return client.expect(wire.CONNACK).code == 0


class Fleet(Authority):
    """A CA with the devices `good` and `stolen`, and `branch` below an intermediate CA."""

    def __init__(self, folder):
        # aioquic refuses a CA without a key usage.
        super().__init__(folder, P256, "-addext keyUsage=keyCertSign,cRLSign")
        (folder / "leaf").write_text("subjectAltName=DNS:localhost\n")
        (folder / "issuer").write_text("basicConstraints=CA:TRUE\n")
        self.tls = self.options() | {"crlfiles": [str(folder / "ca.crl"), str(folder / "sub.crl")]}
        self.files = {name: self.issue(name, "-extfile leaf") for name in ("localhost", "good", "stolen")}
        self.issue("sub", "-extfile issuer")
        self.files["branch"] = self.issue("branch", "-extfile leaf -CA sub.pem -CAkey sub.key")
        with (folder / "branch.pem").open("a") as chain:
            chain.write((folder / "sub.pem").read_text())
        self.ca("-gencrl -cert sub.pem -keyfile sub.key -out sub.crl")
        self.revoke()

    def revoke(self, *names):
        for name in names:
            self.ca(f"-revoke {name}.pem")
        self.ca("-gencrl -out next.crl")
        (self.folder / "next.crl").rename(self.folder / "ca.crl")

    def listeners(self, **ports):
        settings = {}
        for kind, port in ports.items():
            options = "dtls_options" if kind == "dtls" else "ssl_options"
            settings[f"{LISTENERS[kind]}.bind"] = f"{HOST}:{port}"
            settings |= {f"{LISTENERS[kind]}.{options}.{key}": value for key, value in self.tls.items()}
        return settings

    def dial(self, kind, port, name):
        context = self.context(self.files[name])
        if kind == "quic":
            context = quic.configuration()
            context.load_verify_locations(str(self.folder / "ca.pem"))
            context.load_cert_chain(*self.files[name])
        return RawClient((HOST, port), kind=kind, context=context)

    def resume(self, port, name, version):
        context = self.context(self.files[name])
        context.maximum_version = version
        with RawClient((HOST, port), kind="ssl", context=context) as first:
            first.connect()
            session = first.socket.session
        client = RawClient((HOST, port))
        client.socket = context.wrap_socket(client.socket, server_hostname="localhost", session=session)
        assert client.socket.session_reused
        return client


def test_a_revoked_certificate_ends_its_connections_on_every_transport(start, tmp_path):
    fleet, ports = Fleet(tmp_path), {kind: free_port() for kind in LISTENERS}
    start(fleet.listeners(**ports) | {"node.shards": 2})
    mqtt, stomp, dtls = {}, {}, {}
    with contextlib.ExitStack() as stack:
        for name in ("good", "stolen", "branch"):
            mqtt[name] = [fleet.dial(kind, ports[kind], name) for kind in ("ssl", "wss", "quic")]
            for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                mqtt[name].append(fleet.resume(ports["ssl"], name, version))
            for number, client in enumerate(mqtt[name]):
                stack.enter_context(client).connect(f"{name}{number}")
            stomp[name] = stack.enter_context(fleet.dial("ssl", ports["stomp"], name))
            stomp[name].send(b"CONNECT\naccept-version:1.2\n\n\0")
            assert stomp[name].socket.recv(1000).startswith(b"CONNECTED")
            certificate, key = fleet.files[name]
            chain = ["-cert_chain", tmp_path / "sub.pem"] if name == "branch" else []
            dtls[name] = stack.enter_context(mqttsn.Dtls(ports["dtls"], "-cert", certificate, "-key", key, *chain))
            assert dtls[name].ask(mqttsn.connect(name)) == mqttsn.CONNACK
        fleet.revoke("stolen", "sub")
        for name in ("stolen", "branch"):
            for client in mqtt[name]:
                client.expect_disconnect(NOT_AUTHORIZED, PATIENCE)
            stomp[name].rest(PATIENCE)
            dtls[name].process.wait(PATIENCE)
            assert not connects(ports["ssl"], "ssl", fleet.context(fleet.files[name]))
        for client in mqtt["good"]:
            client.quiet()
        stomp["good"].send(b"SEND\ndestination:t\nreceipt:1\n\n\0")
        assert stomp["good"].socket.recv(1000).startswith(b"RECEIPT")
        assert dtls["good"].ask(mqttsn.subscribe(b"dn"))[1] == mqttsn.SUBACK


@pytest.mark.slow
@pytest.mark.stable_cluster
def test_a_cluster_ends_a_revoked_connection_whose_session_is_on_another_node(start, tmp_path, idle):
    fleet, ports = Fleet(tmp_path), [free_port() for _ in range(3)]
    nodes = form(start, tmp_path, idle, lambda index: fleet.listeners(ssl=ports[index]))
    observer = nodes[2].client("observer")
    observer.subscribe(("will", 1))
    with fleet.dial("ssl", ports[1], "stolen") as device:
        device.connect(client_led_by(nodes, nodes[2]), will=wire.Will("will", b"gone"), **PERSISTENT)
        fleet.revoke("stolen")
        device.expect_closed(PATIENCE)
    assert observer.message(PATIENCE).payload == b"gone"


def test_watched_access_files_apply_without_other_edits_of_the_configuration(start, tmp_path):
    def install(user, keys=""):
        project(tmp_path, users=f"{user}:$plain$secret\n", acl=f"allow user {user} subscribe t\n", keys=keys)

    install("leaver")
    files = {
        "authentication": [{"file": str(tmp_path / "users")}],
        "authorization.sources": [{"type": "file", "path": str(tmp_path / "acl")}],
        "api.key_file": str(tmp_path / "keys"),
    }
    broker = start(WATCHED | files)
    broker.expect_log("files_refused.*api_keys")
    assert admits(broker, "leaver")
    broker.settings |= {"authorization.no_match": "allow"}
    broker.config_file()
    install("joiner", keys="not a key\n")
    # The keys are read after the users.
    until(lambda: "files_refused" in broker.log() and "files_read" in broker.log(), "the files are read", PATIENCE)
    client = broker.client(user="joiner", password="secret")
    assert [client.subscribe((topic, 0)).code for topic in ("t", "other")] == [0, NOT_AUTHORIZED]
    assert not admits(broker, "leaver")
    (tmp_path / "keys").write_text("")
    run(broker, "config", "reload")
    assert client.subscribe(("other", 0)).code == 0


@pytest.mark.parametrize("emptied", ["acl", "bans"])
def test_an_emptied_acl_or_ban_file_waits_for_a_reload(start, tmp_path, emptied):
    project(tmp_path, acl="allow all publish,subscribe t\n", bans="client stolen\n")
    sources = [{"type": "file", "path": str(tmp_path / "acl")}]
    broker = start(WATCHED | {"authorization.sources": sources, "banned.file": str(tmp_path / "bans")})
    broker.expect_log("files_refused")
    client = broker.client()
    client.subscribe("t")
    (tmp_path / emptied).write_text("")
    until(lambda: "files_re" in broker.log(), "the file is read or refused", PATIENCE)
    broker.dial().connect("stolen", code=BANNED)
    client.publish("t", b"kept")
    assert client.payloads(1) == [b"kept"]
    run(broker, "config", "reload")
    if emptied == "acl":
        assert client.subscribe("t").code == NOT_AUTHORIZED
    else:
        broker.client("stolen")


def test_alarms_name_what_is_unapplied_unusable_or_about_to_expire(start, tmp_path):
    fleet, port = Fleet(tmp_path), free_port()
    fleet.issue("localhost", "-extfile leaf -days 6")
    last_month = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() - 30 * 86400))
    fleet.ca(f"-gencrl -crl_lastupdate {last_month} -out ca.crl")
    project(tmp_path, users="leaver:$plain$secret\n", keys="")
    files = {"authentication": [{"file": str(tmp_path / "users")}], "api.key_file": str(tmp_path / "keys")}
    broker = start(files | fleet.listeners(ssl=port))
    broker.expect_log("certificates_refused")
    project(tmp_path, users="joiner:$plain$secret\n", keys="")
    (tmp_path / "localhost.key").unlink()
    expected = {"crl_expires/ssl:default", "file_changed/access", "file_unusable/ssl:default"}
    until(lambda: expected <= set(alarms(broker)), "the alarms are raised", PATIENCE, 0.1)
    assert not {"certificate_expires/ssl:default", "file_changed/api_keys"} & set(alarms(broker))
    with fleet.dial("ssl", port, "good") as client:
        client.connect(user="leaver", password="secret")


def test_a_reload_with_a_damaged_ca_file_fails_and_applies_the_rest(start, tmp_path):
    fleet = Fleet(tmp_path)
    project(tmp_path, users="leaver:$plain$secret\n")
    broker = start({"authentication": [{"file": str(tmp_path / "users")}]} | fleet.listeners(ssl=free_port()))
    broker.expect_log("certificates_refused")
    trusted = Path(fleet.tls["cacertfile"])
    former = trusted.read_text()
    trusted.write_text(former[:100])
    project(tmp_path, users="joiner:$plain$secret\n")
    reload = broker.cli("config", "reload", "--config", str(broker.config_file()))
    assert reload.returncode == 1 and "ssl:default keeps its previous certificates" in reload.stderr, reload
    assert admits(broker, "joiner") and not admits(broker, "leaver")
    assert "warning: ssl:default keeps" in run(broker, "config", "set", "mqtt.max_mqueue_len", "7")
    trusted.write_text(former)
    assert "ssl:default" not in run(broker, "config", "reload")


def test_bridges_take_rotated_secrets_and_keep_their_messages(start, tmp_path, target):  # noqa: F811
    project(tmp_path, token="old", users="site:$plain$old\n", other="x")
    broker, hub = start(), start(WATCHED | {"authentication": [{"file": str(tmp_path / "users")}]})
    broker.expect_log("files_refused|action_fail")
    target.status = lambda request: 200 if request.headers["authorization"] == "new" else 401
    target.start()
    token = f"file://{tmp_path}/token"
    connector(broker, "http", {"url": target.url, "headers": {"token": f"file://{tmp_path}/other"}}, name="broken")
    connector(broker, "http", {"url": target.url, "headers": {"authorization": token}})
    connector(
        broker, "mqtt", {"server": f"{HOST}:{hub.port}", "clientid": "site", "username": "site", "password": token}
    )
    action(broker, "http", {"body": "${payload}"})
    action(broker, "mqtt", {"topic": "up", "payload": "${payload}"})
    for kind in ("http", "mqtt"):
        rule(broker, f'SELECT * FROM "{kind}"', f"{kind}:a", name=kind)
    await_status(broker, "/actions/mqtt:a")
    connected_at = ok(hub, "GET", "/clients/site")["connected_at"]
    device, payloads = broker.client("device"), [b"%d" % number for number in range(20)]
    device.publish_many(("http", payload) for payload in payloads)
    project(tmp_path, token="new", users="site:$plain$new\n")
    assert target.bodies(len(payloads)) == payloads
    until(lambda: "files_read" in hub.log() and broker.log().count("files_read") == 2, "the files are read", PATIENCE)
    assert ok(hub, "GET", "/clients/site")["connected_at"] == connected_at
    observer = hub.client("observer", user="site", password="new")
    observer.subscribe(("up", 1))
    ok(hub, "DELETE", "/clients/site")
    device.publish_many(("mqtt", payload) for payload in payloads)
    assert observer.payloads(len(payloads), PATIENCE) == payloads
