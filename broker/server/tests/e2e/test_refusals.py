"""Every failed handshake and refused CONNECT is counted once, and is found with its address, cause and remedy."""

import socket
import ssl
from contextlib import suppress

import pytest

import quic
import transports
import wire
from bridges import ok
from broker import HOST, free_port, until
from raw import DEADLINE
from replicated import client_led_by, form
from test_access import Files
from test_api import run
from test_gateway_datagrams import KEY, Dtls, Udp, connect, psk, serve_psk
from test_quic import Listening
from test_tls import Tls

pytestmark = [pytest.mark.skein, pytest.mark.access]

PREFIX = "connection.refused."
MALFORMED = b"\x10\x10\0\4MQTT\4\3\0\0\0\4edge"


def counts(broker):
    metrics = ok(broker, "GET", "/metrics?aggregate=true")
    return {name.removeprefix(PREFIX): count for name, count in metrics.items() if name.startswith(PREFIX) and count}


def found(broker, client, cause):
    def rows():
        return [row for row in ok(broker, "GET", f"/refusals?client={client}")["data"] if row["cause"] == cause]

    return until(rows, f"{client} is refused for {cause}")[0]


def attempt(port, data, leaves=True):
    """Sends `data`, and waits until the broker closes the connection."""
    with socket.create_connection((HOST, port), DEADLINE) as plain, suppress(ConnectionError):
        plain.sendall(data)
        if leaves:
            with suppress(OSError):
                plain.shutdown(socket.SHUT_WR)
        while plain.recv(65536):
            pass


def hello():
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        transports.tls().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def header(address):
    return f"PROXY TCP4 {address} {HOST} 4000 1883\r\n".encode()


def behind_proxy(start, more):
    ports, settings = {kind: free_port() for kind in ("tcp", "ssl", "ws", "wss")}, {"node.shards": 2}
    own = {"proxy_protocol": True, "trusted_proxies": HOST, "access_rules": ["deny 192.0.2.200", "allow all"]}
    for kind, port in ports.items():
        settings |= transports.settings(kind, port) | {f"listeners.{kind}.default.{k}": v for k, v in own.items()}
    return start(settings | more), ports


@pytest.mark.core
def test_each_failure_has_one_cause_and_the_address_behind_the_proxy(start):
    limits = {"mqtt.max_clientid_len": 30, "mqtt.max_packet_size": "2KB", "listeners.tcp.default.mqtt_versions": "5.0"}
    broker, ports = behind_proxy(start, limits)
    expected = {}
    cases = [
        ("tcp", hello(), "wrong_protocol", "", "TLS"),
        ("tcp", transports.request(), "wrong_protocol", "", "HTTP"),
        ("tcp", header(HOST), "wrong_protocol", "", "PROXY"),
        ("tcp", MALFORMED, "malformed_connect", "edge", "reserved connect flag"),
        ("tcp", MALFORMED[:9], "aborted", "", "incomplete"),
        ("tcp", wire.connect(wire.V311, "old"), "mqtt_version", "old", ""),
        ("tcp", wire.connect(wire.V5, "c" * 999), "client_id", "c" * 256, "max_clientid_len"),
        ("tcp", wire.connect(wire.V5, "large", user="u" * 3000), "packet_too_large", "large", "exceeds"),
        ("tcp", wire.connect(wire.V5, "remote"), "not_authorized", "remote", ""),
        ("tcp", wire.connect(wire.V5), "not_authorized", "", ""),
        ("ssl", wire.connect(), "tls_protocol", "", "not TLS"),
        ("ssl", hello(), "aborted", "", "TLS"),
        ("wss", hello()[:20], "aborted", "", "TLS"),
        ("ws", transports.request("/other"), "websocket", "", "path"),
        ("ws", transports.request()[:20], "aborted", "", "HTTP"),
    ]
    for host, (kind, data, cause, client, detail) in [
        *enumerate(cases, 1),
        (200, ("ssl", b"", "address_denied", "", "")),
    ]:
        attempt(ports[kind], header(f"192.0.2.{host}") + data)
        row = found(broker, f"192.0.2.{host}", cause)
        assert (row["listener"], row["clientid"]) == (f"{kind}:default", client) and detail in row["detail"], row
        expected[cause] = expected.get(cause, 0) + 1
        assert counts(broker) == expected
    attempt(ports["tcp"], wire.connect())
    assert found(broker, HOST, "proxy_protocol")["remedy"] in run(broker, "why", HOST)
    assert "Refused: 192.0.2.4, client edge" in run(broker, "why", "edge")


def test_only_the_operator_can_tell_a_wrong_password_from_an_unknown_user(start, tmp_path):
    broker, answers = Files(start, tmp_path).broker, []
    for user, detail in [("alice", "wrong password"), ("nobody", "unknown user")]:
        with socket.create_connection(broker.address, DEADLINE) as plain:
            plain.sendall(wire.connect(wire.V5, user, user=user, password=b"guess"))
            answers.append(plain.makefile("rb").read())
        assert found(broker, user, "credentials")["detail"].endswith(detail)
        assert detail in run(broker, "why", user)
    assert answers[0] == answers[1] and answers[0][3] == 0x86


def test_health_checks_are_no_refusals(start):
    broker, ports = behind_proxy(start, {})
    for kind, port in ports.items():
        for data in (b"", header(HOST), b"PROXY UNKNOWN\r\n"):
            attempt(port, data)
        with socket.create_connection((HOST, port), DEADLINE) as plain:
            plain.sendall(header(HOST))
            transports.wrap(kind, plain).close()
    until(lambda: not any(it["status"]["current_connections"] for it in ok(broker, "GET", "/listeners")), "all left")
    assert counts(broker) == {} and ok(broker, "GET", "/refusals")["data"] == []


def test_a_stalled_handshake_times_out(start):
    broker, ports = behind_proxy(start, {"mqtt.idle_timeout": "1s"})
    attempt(ports["ssl"], header("192.0.2.1") + hello()[:20], leaves=False)
    assert found(broker, "192.0.2.1", "timeout") and counts(broker) == {"timeout": 1}


def test_tls_failures_are_told_apart_and_a_flood_is_logged_once(start):
    path, ca = "listeners.ssl.default.ssl_options", str(transports.certificates() / "ca.pem")
    tls = Tls(start, more={f"{path}.verify": "verify_peer", f"{path}.cacertfile": ca})
    for arguments, cause, detail in [
        (["-tls1_2", "-cipher", "AES128-SHA"], "tls_incompatible", "TLS_RSA_WITH_AES_128_CBC_SHA"),
        ([], "tls_certificate", "there is none"),
        (["-verify_return_error", "-verify_hostname", "other"], "aborted", "BadCertificate"),
    ]:
        tls.s_client(*arguments)
        assert detail in found(tls.broker, HOST, cause)["detail"]
    for _ in range(300):
        attempt(tls.port, wire.connect())
    row = found(tls.broker, HOST, "tls_protocol")
    assert row["times"] == counts(tls.broker)["tls_protocol"] == 300
    until(lambda: row["remedy"] in str(ok(tls.broker, "GET", "/audit?kind=denial")), "the audit log has the remedy")
    until(lambda: tls.broker.log().count("client_denied") == 4, "each cause is logged once")


@pytest.mark.config({"listeners.tcp.default.max_connections": 1})
def test_a_full_listener(broker):
    broker.client("first")
    attempt(broker.address[1], b"")
    assert found(broker, HOST, "listener_full") and counts(broker) == {"listener_full": 1}


def test_quic_handshakes(start):
    own = {"ssl_options.verify": "verify_peer", "ssl_options.cacertfile": str(transports.certificates() / "ca.pem")}
    own |= {"access_rules": ["deny 127.0.0.2", "allow all"], "max_connections": 1}
    listening = Listening(start, {f"listeners.quic.default.{key}": value for key, value in own.items()}, shards=2)

    def refuses(cause, source=HOST, **changes):
        settings = quic.configuration()
        vars(settings).update(changes)
        connection = quic.Connection(listening.address, settings, wait=False, source=source)
        found(listening.broker, source, cause)
        connection.close()

    refuses("tls_incompatible", alpn_protocols=["h3"])
    Udp(listening.address[1], "127.0.0.3").ask(b"\xc0\x0a\x0a\x0a\x0a\x08".ljust(1200, b"\0"))
    assert "version" in found(listening.broker, "127.0.0.3", "tls_incompatible")["detail"]
    refuses("tls_certificate")
    refuses("aborted", server_name="other.example")
    refuses("address_denied", "127.0.0.2")
    listening.client("first", settings=quic.configuration("client"))
    refuses("listener_full")


def test_dtls_handshakes(start, tmp_path):
    broker, port = serve_psk(start, tmp_path, idle_timeout="3s")
    with Dtls(port, *psk(), "-cipher", "ECDHE-RSA-AES128-GCM-SHA256"):
        found(broker, HOST, "tls_incompatible")
    with Dtls(port, *psk(key=KEY[::-1])):
        found(broker, HOST, "timeout")


def test_logins_that_a_gateway_rejects_itself(start):
    kinds = {"mqttsn": "udp", "lwm2m": "udp", "stomp": "tcp"}
    ports = {name: free_port() for name in kinds}
    broker = start({f"gateway.{it}.listeners.{kinds[it]}.default.bind": f"{HOST}:{ports[it]}" for it in kinds})
    Udp(ports["mqttsn"], "127.0.0.2").ask(connect("sensor", protocol=9))
    assert "protocol ID" in found(broker, "127.0.0.2", "malformed_connect")["detail"]
    # POST /rd without an endpoint name.
    Udp(ports["lwm2m"], "127.0.0.3").ask(b"\x40\x02\x00\x01\xb2rd")
    assert "ep" in found(broker, "127.0.0.3", "malformed_connect")["detail"]
    attempt(ports["stomp"], b"CONNECT\naccept-version:9.9\n\n\0", leaves=False)
    assert "version" in found(broker, HOST, "malformed_connect")["detail"]
    assert counts(broker) == {"malformed_connect": 3}


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_any_node_finds_the_refusals_of_all(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {})
    attempt(nodes[1].address[1], MALFORMED)
    proxied = client_led_by(nodes, nodes[2])
    nodes[1].dial().connect(proxied, code=0x87, clean=False, will=wire.Will("$SYS/a", b""))
    for client in ("edge", HOST):
        assert "reserved connect flag" in run(nodes[0], "why", client)
    assert found(nodes[0], proxied, "not_authorized")["ip_address"] == HOST
    assert counts(nodes[0]) == {"malformed_connect": 1, "not_authorized": 1}
