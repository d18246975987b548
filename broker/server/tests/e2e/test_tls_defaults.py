"""TLS, certificate verification and the privacy of `$SYS/` are never off by omission."""

import shutil
import socket
import ssl

import pytest

import transports
from bridges import OPEN_ACCESS, await_status, call, connector, ok
from broker import HOST, free_port, until
from raw import DEADLINE, Closed, RawClient
from replicated import form

pytestmark = [pytest.mark.skein, pytest.mark.transports]

PROXY_HEADER = b"PROXY TCP4 203.0.113.7 127.0.0.1 4000 1883\r\n"
TLS_HANDSHAKE, NOT_AUTHORIZED = b"\x16", 0x87


def server_files():
    folder = transports.certificates()
    return {"certfile": str(folder / "server.pem"), "keyfile": str(folder / "server.key")}


def authority():
    return str(transports.certificates() / "ca.pem")


def admits(port, certificate=None):
    try:
        with RawClient((HOST, port), kind="ssl", context=transports.tls(certificate)) as client:
            client.connect("device")
    except ssl.SSLError, ConnectionError, Closed:
        return False
    return True


@pytest.mark.core
def test_a_ca_file_turns_tls_on_and_an_edit_must_confirm_its_end(broker):
    broker.expect_log("bridge_down|config_refused")
    with socket.create_server((HOST, 0)) as server:
        server.settimeout(DEADLINE)
        plain = {"server": f"{HOST}:{server.getsockname()[1]}", "connect_timeout": "1s"}
        connector(broker, "mqtt", plain | {"ssl": {"cacertfile": authority()}})
        with server.accept()[0] as peer:
            assert peer.recv(1) == TLS_HANDSHAKE
    assert ok(broker, "GET", "/connectors/mqtt:c")["ssl"]["enable"] is True
    plain = {"server": f"{HOST}:{broker.port}"}
    status, problem = call(broker, "PUT", "/connectors/mqtt:c", plain)
    assert status == 409 and "ssl.enable` is turned off" in problem["message"]
    off = plain | {"ssl": {"enable": False, "cacertfile": authority()}}
    assert call(broker, "PUT", "/connectors/mqtt:c", off)[1]["code"] == "CONFIRMATION_REQUIRED"
    ok(broker, "PUT", "/connectors/mqtt:c", off, OPEN_ACCESS)
    await_status(broker, "/connectors/mqtt:c")


def test_an_emptied_ca_file_trusts_no_client_and_no_server(start, tmp_path):
    port, clients, servers = free_port(), tmp_path / "clients.pem", tmp_path / "servers.pem"
    for file in clients, servers:
        shutil.copy(authority(), file)
    options = server_files() | {"verify": "verify_peer", "cacertfile": str(clients), "fail_if_no_peer_cert": False}
    listener = {f"listeners.ssl.default.ssl_options.{key}": value for key, value in options.items()}
    broker = start(listener | {"listeners.ssl.default.bind": f"{HOST}:{port}"})
    broker.expect_log("bridge_down")
    tls = {"cacertfile": str(servers), "server_name_indication": "localhost"}
    connector(broker, "mqtt", {"server": f"{HOST}:{port}", "ssl": tls})
    await_status(broker, "/connectors/mqtt:c")
    assert admits(port, "client")
    clients.write_text("# No device is left.\n")
    servers.write_text("")
    until(lambda: not admits(port, "client"), "the device is refused", 20, 0.1)
    broker.stop()
    broker.start()
    assert not admits(port, "client")
    await_status(broker, "/connectors/mqtt:c", "disconnected", "certificate")
    shutil.copy(authority(), servers)
    await_status(broker, "/connectors/mqtt:c")


@pytest.mark.stable_cluster
def test_no_change_ends_mutual_tls_in_a_cluster_without_confirmation(start, tmp_path, idle):
    listeners = ["listeners.ssl.default", "gateway.stomp.listeners.ssl.default"]
    ports = [[free_port() for _ in listeners] for _ in range(3)]

    def own(index):
        settings = {f"{it}.bind": f"{HOST}:{port}" for it, port in zip(listeners, ports[index], strict=True)}
        return settings | {f"{it}.ssl_options.{key}": file for it in listeners for key, file in server_files().items()}

    nodes = form(start, tmp_path, idle, own)
    for node in nodes:
        node.expect_log("config_refused")
    keys, trust = [f"{it}.ssl_options" for it in listeners], {"cacertfile": authority()}
    ok(nodes[0], "PUT", "/configs", dict.fromkeys(keys, trust | {"verify": "verify_peer"}))
    for key in keys:
        for path, change, reason in [
            ("/configs", {key: server_files()}, "verify` is turned off"),
            ("/configs?node=n2", {key: server_files()}, "verify` is turned off"),
            ("/configs", {key: None}, "verify` is turned off"),
            ("/configs", {f"{key}.verify": "verify_none"}, "checks no passwords"),
        ]:
            status, problem = call(nodes[1], "PUT", path, change)
            assert status == 409 and reason in problem["message"], (path, change, problem)
    status, problem = call(nodes[2], "POST", "/config/rollback", {"version": 0})
    assert status == 409 and "verify` is turned off" in problem["message"]
    assert [(admits(port), admits(port, "client")) for port, _ in ports] == [(False, True)] * 3
    ok(nodes[1], "PUT", "/configs", {key: {"verify": "verify_none"} for key in keys}, OPEN_ACCESS)
    assert all(admits(port) for port, _ in ports)


def test_a_reload_does_not_end_mutual_tls_without_naming_it(start):
    port, options = free_port(), "listeners.ssl.default.ssl_options"
    mutual = {f"{options}.verify": "verify_peer", f"{options}.cacertfile": authority()}
    broker = start(transports.settings("ssl", port) | mutual)
    broker.expect_log("config_refused")
    for key in mutual:
        del broker.settings[key]
    reload = broker.cli("config", "reload", "--config", str(broker.config_file()))
    assert reload.returncode == 1 and "verify = verify_none" in reload.stderr and not admits(port)
    broker.settings[f"{options}.verify"] = "verify_none"
    assert broker.cli("config", "reload", "--config", str(broker.config_file())).returncode == 0
    assert admits(port)


def test_a_remote_client_needs_a_rule_to_read_system_topics(start):
    mqtt, stomp = free_port(), free_port()
    settings = {"authentication_settings.allow_anonymous": True}
    for listener, port in [("listeners.tcp.far", mqtt), ("gateway.stomp.listeners.tcp.far", stomp)]:
        own = {"bind": f"{HOST}:{port}", "proxy_protocol": True, "trusted_proxies": ["127.0.0.0/8"]}
        settings |= {f"{listener}.{key}": value for key, value in own.items()}
    broker = start(settings)
    broker.expect_log("denied|revoked|withheld")
    kept = {"clean": False, "props": {"session_expiry": 60}}

    def remote(name, **arguments):
        client = RawClient((HOST, mqtt))
        client.send(PROXY_HEADER)
        client.connect(name, **arguments)
        return client

    def subscribe_with_stomp():
        with socket.create_connection((HOST, stomp), DEADLINE) as peer, peer.makefile("rb") as frames:
            peer.sendall(PROXY_HEADER + b"CONNECT\naccept-version:1.2\n\n\0")
            peer.sendall(b"SUBSCRIBE\nid:1\ndestination:$SYS/nothing\nreceipt:r\n\n\0")
            lines = (line.strip(b"\0\n") for line in frames)
            return next(line for line in lines if line in (b"ERROR", b"RECEIPT"))

    events = "$SYS/brokers/+/clients/watched/connected"
    watcher = broker.client("local")
    watcher.subscribe((events, 0))
    with broker.client("stored", **kept) as stored:
        stored.subscribe((events, 0))
    with remote("stored", **kept) as stored:
        assert list(stored.subscribe(("$SYS/#", 0), ("$share/g/$SYS/#", 0), ("a", 0)).codes) == [NOT_AUTHORIZED] * 2 + [
            0
        ]
        broker.client("watched").close()
        assert watcher.message().topic.endswith("/watched/connected")
        stored.quiet()
    assert subscribe_with_stomp() == b"ERROR"

    rule = {"type": "file", "rules": "allow all subscribe $SYS/#"}
    ok(broker, "PUT", "/configs", {"authorization.sources": [rule]})
    assert subscribe_with_stomp() == b"RECEIPT"
    with remote("monitor") as monitor:
        assert monitor.subscribe((events, 0)).codes[0] == 0
        broker.client("watched")
        assert monitor.message().topic.endswith("/watched/connected")
        assert watcher.message().topic.endswith("/watched/connected")
        ok(broker, "PUT", "/configs", {"authorization.sources": []}, OPEN_ACCESS)
        until(lambda: 'client="monitor"' in broker.log(), "the subscription is denied")
        broker.client("watched")
        assert watcher.message().topic.endswith("/watched/connected")
        monitor.quiet()


def test_a_masked_request_is_kept_when_it_is_written_back(broker):
    broker.expect_log("bridge_down")
    key, hook = "connectors.http.chat", {"url": f"http://{HOST}:{broker.api_port}/hush", "headers": {"x-team": "hush"}}
    ok(broker, "PUT", "/configs", {key: hook})
    for command in ("show", "diff"):
        printed = broker.cli("config", command, "--config", str(broker.config_file()))
        assert printed.returncode == 0 and "hush" not in printed.stdout
    [shown] = [row["value"] for row in ok(broker, "GET", "/configs") if row["key"] == key]
    assert "hush" not in str(shown)
    ok(broker, "PUT", "/configs", {key: shown | {"description": "edited"}})
    stored = ok(broker, "GET", "/connectors/http:chat")
    assert (stored["url"], stored["headers"], stored["description"]) == (hook["url"], hook["headers"], "edited")
