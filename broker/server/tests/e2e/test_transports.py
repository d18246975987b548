"""Listeners of every kind: other people's clients over TLS and WebSocket, handshakes, certificates, proxies."""

import contextlib
import hashlib
import itertools
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import time

import paho.mqtt.client as paho
import pytest

import transports
import wire
from broker import HOST, free_port, until
from raw import DEADLINE, RawClient
from test_mqttjs import SUITE
from transports import BINARY, CLOSE, CONTINUATION, PING, PONG, TEXT, certificates, frame, request

pytestmark = [pytest.mark.skein, pytest.mark.transports]


class Listeners:
    """A broker with a listener of every kind."""

    def __init__(self, start, more=None, shards=1):
        self.ports = {kind: free_port() for kind in transports.KINDS}
        keys = {"node.shards": shards}
        for kind, port in self.ports.items():
            keys |= transports.settings(kind, port)
        self.broker = start(keys | (more or {}))

    def dial(self, kind, version=wire.V5, context=None) -> RawClient:
        client = RawClient((HOST, self.ports[kind]), version, kind=kind, context=context)
        self.broker.clients.append(client)
        return client

    def client(self, kind, client_id="", version=wire.V5, context=None, **arguments) -> RawClient:
        client = self.dial(kind, version, context)
        client.connect(client_id, **arguments)
        return client

    def plain(self, kind) -> socket.socket:
        """TCP to a listener, and TLS if it speaks that."""
        plain = socket.create_connection((HOST, self.ports[kind]), DEADLINE)
        return transports.tls().wrap_socket(plain, server_hostname="localhost") if kind == "wss" else plain


@pytest.fixture(params=[1, 2], ids=["one_shard", "two_shards"])
def listeners(request, start):
    return Listeners(start, shards=request.param)


@pytest.mark.core_case("two_shards-*")
@pytest.mark.parametrize("kind", transports.KINDS)
def test_messages_of_any_size_pass_between_transports(listeners, kind):
    subscriber = listeners.client(kind, "subscriber")
    subscriber.subscribe(("t/#", 2))
    for number, size in enumerate([0, 1, 125, 126, 65535, 65536, 700_000]):
        sender = listeners.client(transports.KINDS[number % len(transports.KINDS)], f"publisher-{number}")
        payload = random.randbytes(size)
        sender.publish("t/x", payload, qos=number % 3)
        assert subscriber.message().payload == payload


@pytest.mark.parametrize("kind", ["ssl", "ws", "wss", "quic"])
def test_many_clients_find_their_shard(listeners, kind):
    clients = [listeners.client(kind, f"client-{number}") for number in range(40)]
    for number, client in enumerate(clients):
        client.subscribe((f"to/{number}", 1))
    publisher = listeners.client(kind, "publisher")
    publisher.publish_many((f"to/{number}", str(number).encode()) for number in range(40))
    assert [int(client.message().payload) for client in clients] == list(range(40))


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_tls_versions_and_resumption(listeners, version):
    context = transports.tls()
    context.minimum_version = context.maximum_version = version
    first = listeners.client("ssl", "first", context=context)
    first.quiet()
    session = first.socket.session
    assert first.socket.version() == version.name.replace("_", ".")
    first.disconnect()
    plain = socket.create_connection((HOST, listeners.ports["ssl"]), DEADLINE)
    again = context.wrap_socket(plain, server_hostname="localhost", session=session)
    again.sendall(wire.connect(wire.V311, "again"))
    assert again.recv(4) == b"\x20\x02\0\0"
    assert again.session_reused
    again.close()


def test_old_tls_and_strangers_are_refused(listeners):
    context = transports.tls()
    context.set_ciphers("ALL:@SECLEVEL=0")
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_1
    with pytest.raises(ssl.SSLError):
        listeners.dial("ssl", context=context)
    with socket.create_connection((HOST, listeners.ports["ssl"]), DEADLINE) as plain:
        plain.sendall(wire.connect(wire.V5, "no tls"))
        # An alert, then the end.
        assert plain.recv(100)[:1] in (b"\x15", b"")
    listeners.client("ssl", "others are served").quiet()


@pytest.mark.parametrize("part, name", [("san", "device-1.example"), ("dn", "CN=device-1,O=Skein")])
def test_other_parts_of_a_certificate_are_names(start, part, name):
    keys = {"ssl_options.verify": "verify_peer", "ssl_options.cacertfile": str(certificates() / "ca.pem"), "peer_cert_as_username": part, "mountpoint": "of/${username}/"}
    listeners = Listeners(start, {f"listeners.ssl.default.{key}": value for key, value in keys.items()})
    observer = listeners.client("tcp", "observer")
    observer.subscribe(("of/#", 0))
    listeners.client("ssl", "device", context=transports.tls("client")).publish("state", b"on")
    assert observer.message().topic == f"of/{name}/state"


def test_attributes_are_made_of_what_a_certificate_says(start):
    keys = {"ssl_options.verify": "verify_peer", "ssl_options.cacertfile": str(certificates() / "ca.pem"), "mountpoint": "of/${client_attrs.host}/${client_attrs.print}/"}
    made = [{"set_as_attr": "host", "expression": "nth(1, tokens(cert_san, ','))"}, {"set_as_attr": "print", "expression": "cert_fingerprint"}]
    listeners = Listeners(start, {f"listeners.ssl.default.{key}": value for key, value in keys.items()} | {"mqtt.client_attrs_init": made})
    observer = listeners.client("tcp", "observer")
    observer.subscribe(("of/#", 0))
    listeners.client("ssl", "device", context=transports.tls("client")).publish("state", b"on")
    shown = ssl.PEM_cert_to_DER_cert((certificates() / "client.pem").read_text())
    assert observer.message().topic == f"of/device-1.example/{hashlib.sha256(shown).hexdigest()}/state"


@pytest.mark.core
def test_client_certificates_are_names(start):
    verify = {
        f"listeners.ssl.default.{key}": value
        for key, value in {
            "ssl_options.verify": "verify_peer",
            "ssl_options.cacertfile": str(certificates() / "ca.pem"),
            "peer_cert_as_clientid": "cn",
            "peer_cert_as_username": "dn",
            "mountpoint": "of/${clientid}/",
        }.items()
    }
    listeners = Listeners(start, verify, shards=2)
    observer = listeners.client("tcp", "observer")
    observer.subscribe(("of/#", 0))
    device = listeners.client("ssl", "", context=transports.tls("client"))
    name = device.connack.get("assigned_client_id")
    assert name == "device-1"
    device.publish("state", b"on")
    assert observer.message().topic == f"of/{name}/state"
    with pytest.raises((ssl.SSLError, ConnectionError, AssertionError)):
        stranger = listeners.dial("ssl")
        stranger.send(wire.connect(wire.V5, "stranger"))
        assert stranger.socket.recv(1)


def test_certificates_are_read_again(start, tmp_path):
    own = tmp_path / "own"
    shutil.copytree(certificates(), own)
    files = {f"listeners.ssl.default.ssl_options.{key}": str(own / name) for key, name in (("certfile", "server.pem"), ("keyfile", "server.key"))}
    listeners = Listeners(start, files)
    before = listeners.client("ssl", "before")
    old = before.socket.getpeercert(True)
    subprocess.run([transports.ROOT / "scripts" / "dev-certs", str(tmp_path / "new")], check=True, capture_output=True, timeout=60)
    for name in ("server.pem", "server.key"):
        shutil.copy(tmp_path / "new" / name, own / name)
    listeners.broker.process.send_signal(1)
    trusting = ssl.create_default_context(cafile=str(tmp_path / "new" / "ca.pem"))

    def renewed():
        try:
            return listeners.client("ssl", "after", context=trusting)
        except ssl.SSLError:
            return None

    after = until(renewed, "the new certificate is shown")
    assert after.socket.getpeercert(True) != old
    # Who was there stays.
    before.quiet()
    (own / "server.pem").write_text("no certificate")
    listeners.broker.expect_log("Changed certificates can't be used")
    listeners.broker.process.send_signal(1)
    until(lambda: "can't be used" in listeners.broker.log(), "the mistake is told")
    listeners.client("ssl", "still served", context=trusting).quiet()


def test_a_storm_of_handshakes_is_served(listeners):
    """Clients that say hello at once are all answered, and one that is connected is served meanwhile."""
    connected = listeners.client("tcp", "connected")
    plain = [socket.create_connection((HOST, listeners.ports["ssl"]), DEADLINE) for _ in range(200)]
    context, clients = transports.tls(), []
    for each in plain:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
        with pytest.raises(ssl.SSLWantReadError):
            client.do_handshake()
        clients.append((client, incoming, outgoing))
        each.sendall(outgoing.read())
    connected.quiet()
    for each, (client, incoming, outgoing) in zip(plain, clients):
        is_done = False
        while not is_done:
            assert (piece := each.recv(1 << 16)), "refused"
            incoming.write(piece)
            # The broker may ask for another hello first.
            with contextlib.suppress(ssl.SSLWantReadError):
                client.do_handshake()
                is_done = True
            each.sendall(outgoing.read())
        each.close()


@pytest.mark.parametrize("kind", ["ssl", "ws", "wss"])
def test_paho(listeners, kind):
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, transport="websockets" if "w" in kind else "tcp", protocol=paho.MQTTv5)
    if kind != "ws":
        client.tls_set_context(transports.tls())
    got = []
    client.on_connect = lambda *_: client.subscribe("paho/#", 2)
    client.on_subscribe = lambda *_: client.publish("paho/x", b"p" * 70_000, 2)
    client.on_message = lambda _, __, message: got.append(message.payload)
    client.connect("localhost", listeners.ports[kind])
    client.loop_start()
    until(lambda: got, "the message comes back")
    assert got == [b"p" * 70_000]
    client.disconnect()
    client.loop_stop()


@pytest.mark.parametrize("kind", ["ssl", "ws", "wss"])
def test_mqttjs_over(listeners, kind):
    scheme = {"ssl": "mqtts", "ws": "ws", "wss": "wss"}[kind]
    url = f"{scheme}://localhost:{listeners.ports[kind]}" + ("/mqtt" if "w" in kind else "")
    environment = os.environ | {"MQTT_URL": url, "NODE_EXTRA_CA_CERTS": str(certificates() / "ca.pem")}
    ran = subprocess.run(["node", "--test", "--test-timeout=30000", str(SUITE)], env=environment, timeout=120, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_mosquitto_clients_over_tls(listeners, tmp_path):
    common = ["-h", "localhost", "-p", str(listeners.ports["ssl"]), "--cafile", str(certificates() / "ca.pem"), "-t", "m/x", "-q", "1"]
    subprocess.run(["mosquitto_pub", *common, "-r", "-m", "kept"], check=True, timeout=30)
    got = subprocess.run(["mosquitto_sub", *common, "-C", "1", "-W", "20"], check=True, timeout=30, capture_output=True, text=True)
    assert got.stdout == "kept\n"


def test_other_people_s_clients_show_certificates(start):
    """Mosquitto's clients and paho, each by its certificate and not without."""
    keys = {"ssl_options.verify": "verify_peer", "ssl_options.cacertfile": str(certificates() / "ca.pem"), "peer_cert_as_username": "cn", "mountpoint": "of/${username}/"}
    listeners = Listeners(start, {f"listeners.ssl.default.{key}": value for key, value in keys.items()})
    observer = listeners.client("tcp", "observer")
    observer.subscribe(("of/#", 0))
    common = ["mosquitto_pub", "-h", "localhost", "-p", str(listeners.ports["ssl"]), "--cafile", str(certificates() / "ca.pem"), "-t", "m", "-q", "1", "-m", "hi"]
    shown = ["--cert", str(certificates() / "client.pem"), "--key", str(certificates() / "client.key")]
    subprocess.run([*common, *shown], check=True, timeout=30)
    assert observer.message().topic == "of/device-1/m"
    assert subprocess.run(common, timeout=30, capture_output=True).returncode != 0
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=paho.MQTTv5)
    client.tls_set(str(certificates() / "ca.pem"), str(certificates() / "client.pem"), str(certificates() / "client.key"))
    client.on_connect = lambda *_: client.publish("p", b"hi", 1)
    client.connect("localhost", listeners.ports["ssl"])
    client.loop_start()
    assert observer.message().topic == "of/device-1/p"
    client.disconnect()
    client.loop_stop()


def answer(plain, data) -> bytes:
    """All that the server says to `data` until it closes."""
    plain.sendall(data)
    said = b""
    while chunk := plain.recv(1 << 16):
        said += chunk
    return said


@pytest.mark.parametrize("kind", ["ws", "wss"])
@pytest.mark.parametrize(
    "data, status",
    [
        (b"GET /mqtt HTTP/1.1\r\nHost: x\r\n\r\n", 426),
        (request("/elsewhere"), 404),
        (request(protocol=None), 400),
        (request(protocol="chat"), 400),
        (request(Sec_WebSocket_Version="8"), 426),
        (request(Sec_WebSocket_Key="short"), 400),
        (b"POST /mqtt HTTP/1.1\r\nHost: x\r\n\r\n", 405),
        (b"\x10\x10 this is MQTT\r\n\r\n", 400),
        (b"GET /" + b"x" * 20_000, 431),
    ],
    ids=["plain", "path", "no_protocol", "protocol", "version", "key", "method", "mqtt", "long"],
)
def test_http_gets_an_http_answer(listeners, kind, data, status):
    said = answer(listeners.plain(kind), data)
    assert said.startswith(f"HTTP/1.1 {status} ".encode()), said


def test_frames_may_be_cut_anywhere(listeners):
    client = transports.WebSocket(listeners.plain("ws"))
    connect, ping = wire.connect(wire.V311, "cut"), wire.PING
    # A packet over three frames with a ping between them, and two packets in one frame.
    data = frame(BINARY, connect[:3], final=False) + frame(PING, b"there?") + frame(CONTINUATION, connect[3:5], final=False)
    data += frame(CONTINUATION, connect[5:]) + frame(BINARY, ping + ping)
    for at in range(len(data)):
        client.plain.sendall(data[at : at + 1])
    assert client.frame() == (PONG, b"there?")
    said = b""
    while len(said) < 8:
        said += client.recv(100)
    assert said == b"\x20\x02\0\0\xd0\0\xd0\0"
    client.plain.sendall(frame(CLOSE, b"\x03\xe8"))
    assert client.recv(100) == b"" and client.closed == 1000
    assert client.plain.recv(100) == b""


@pytest.mark.parametrize(
    "data, code",
    [(frame(TEXT, b"{}"), 1003), (b"\x82\x01x", 1002), (frame(BINARY, b"x", bits=0x40), 1002), (frame(5), 1002)],
    ids=["text", "unmasked", "reserved_bit", "reserved_opcode"],
)
def test_a_broken_rule_is_named(listeners, data, code):
    plain = listeners.plain("ws")
    plain.sendall(request())
    transports.read_head(plain)
    assert answer(plain, data)[:4] == b"\x88\x02" + code.to_bytes(2, "big")


def test_frames_beyond_the_limit_are_refused_before_they_come(start):
    listeners = Listeners(start, {"listeners.ws.default.websocket.max_frame_size": "1KB"})
    plain = listeners.plain("ws")
    plain.sendall(request())
    transports.read_head(plain)
    # The head alone, which announces 8 exbibytes less one byte.
    huge = b"\x82\xff" + (2**63 - 1).to_bytes(8, "big") + bytes(4)
    assert answer(plain, huge)[:4] == b"\x88\x02" + (1009).to_bytes(2, "big")
    client = listeners.client("ws", "small enough")
    client.publish("t", bytes(900), qos=1)


def test_slow_requests_end(start, at_most):
    """A request that comes byte by byte has as much time as everything else before CONNECT."""
    listeners = Listeners(start, {"mqtt.idle_timeout": "2s"})
    begun, said = time.monotonic(), b""
    slow, silent = listeners.plain("ws"), listeners.plain("ws")
    slow.settimeout(0.1)
    for byte in itertools.cycle(b"GET /mqtt HTTP/1.1\r\nX: y\r\n"):
        try:
            slow.sendall(bytes([byte]))
            said += slow.recv(100)
            break
        except TimeoutError:
            assert time.monotonic() - begun < at_most(DEADLINE), "a slow client is not cut off"
        except ConnectionError:
            break
    assert time.monotonic() - begun > 1.5
    while silent.recv(100):
        pass
    listeners.client("ws", "in time").quiet()


def test_other_people_s_clients_compress(start):
    """The library `ws` of Node, with and without context between its messages."""
    listeners = Listeners(start, {"listeners.ws.default.websocket.compress": True})
    script = """
        const mqtt = require("mqtt"), WebSocket = require("ws"), perMessageDeflate = JSON.parse(process.argv[1]);
        let socket;
        const createWebsocket = (url, protocols) => (socket = new WebSocket(url, protocols, { perMessageDeflate }));
        const client = mqtt.connect(process.env.MQTT_URL, { reconnectPeriod: 0, createWebsocket });
        const sizes = [0, 10, 2000, 70000], waiting = [...sizes];
        client.on("error", (error) => { console.log(error); process.exit(1); });
        client.on("connect", async () => {
            if (!socket.extensions.includes("permessage-deflate")) process.exit(2);
            await client.subscribeAsync("t", { qos: 1 });
            for (const size of sizes) await client.publishAsync("t", "x".repeat(size), { qos: 1 });
        });
        client.on("message", (_, payload) => {
            if (payload.toString() !== "x".repeat(waiting.shift())) process.exit(3);
            if (!waiting.length) client.end(false, () => process.exit(0));
        });"""
    environment = os.environ | {"MQTT_URL": f"ws://{HOST}:{listeners.ports['ws']}/mqtt"}
    for options in ({"threshold": 0}, {"threshold": 0, "serverNoContextTakeover": True, "clientNoContextTakeover": True}, {"threshold": 0, "serverMaxWindowBits": 10}):
        ran = subprocess.run(["node", "-e", script, json.dumps(options)], env=environment, timeout=60, capture_output=True, text=True)
        assert ran.returncode == 0, (options, ran.returncode, ran.stdout + ran.stderr)


def tlv(kind, value) -> bytes:
    return bytes([kind]) + len(value).to_bytes(2, "big") + value


def of_certificate(name, verified=True) -> bytes:
    """What a proxy says of a client with a certificate: TLS on this connection, then the outcome of verifying it."""
    said = b"\x03" + (0 if verified else 1).to_bytes(4, "big") + tlv(0x21, b"TLSv1.3") + tlv(0x22, name)
    body = bytes([203, 0, 113, 7, 127, 0, 0, 1]) + (4711).to_bytes(2, "big") + (1883).to_bytes(2, "big") + tlv(0x20, said)
    return b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + len(body).to_bytes(2, "big") + body


@pytest.mark.parametrize("kind", ["tcp", "ws"])
@pytest.mark.parametrize("verified", [True, False])
def test_a_proxy_tells_whose_certificate_it_has_verified(start, kind, verified):
    """As HAProxy does with send-proxy-v2-ssl-cn."""
    path = f"listeners.{kind}.default"
    more = {f"{path}.proxy_protocol": True, f"{path}.trusted_proxies": [HOST], f"{path}.peer_cert_as_username": "cn", f"{path}.mountpoint": "of/${username}/"}
    listeners = Listeners(start, more | {"authentication_settings.allow_anonymous": True})
    observer = listeners.client("ssl", "observer")
    observer.subscribe(("of/#", 0))
    plain = socket.create_connection((HOST, listeners.ports[kind]), DEADLINE)
    plain.sendall(of_certificate(b"device-9", verified))
    stream = transports.wrap(kind, plain)
    stream.sendall(wire.connect(wire.V311, "behind") + wire.publish("x", b"", version=wire.V311))
    assert observer.message().topic == ("of/device-9/x" if verified else "of//x")
    stream.close()


def test_rules_name_the_certificate_and_the_zone_of_a_client(start, tmp_path):
    """A name that would mean more than itself, and one that nobody has verified, are none."""
    (tmp_path / "acl").write_text("allow all publish ${zone}/${cert_common_name}/x\n")
    port, path = free_port(), "listeners.tcp.proxied"
    proxied = {f"{path}.bind": f"{HOST}:{port}", f"{path}.proxy_protocol": True, f"{path}.trusted_proxies": HOST, f"{path}.zone": "field"}
    rules = {"authentication_settings.allow_anonymous": True, "authorization.sources": [{"path": str(tmp_path / "acl")}]}
    broker = start(proxied | rules | {"zones.field.mqtt.max_inflight": 9})
    for name, verified, topic, allowed in [
        (b"device-9", True, "field/device-9/x", True),
        (b"device-9", True, "field/device-8/x", False),
        (b"device-9", True, "other/device-9/x", False),
        (b"device-9", False, "field/device-9/x", False),
        (b"+", True, "field/device-9/x", False),
        (b"#", True, "field/device-9/x", False),
        (b"a/b", True, "field/a/b/x", False),
    ]:
        client = RawClient((HOST, port))
        broker.clients.append(client)
        client.send(of_certificate(name, verified))
        client.connect("c")
        assert (client.publish(topic, b"", 1).code != 0x87) == allowed, (name, verified, topic)


PROXIED = {
    "v1": b"PROXY TCP4 203.0.113.7 127.0.0.1 4711 1883\r\n",
    "v2": b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes([203, 0, 113, 7, 127, 0, 0, 1]) + (4711).to_bytes(2, "big") + (1883).to_bytes(2, "big"),
}


@pytest.mark.core_case("tcp-v2")
@pytest.mark.parametrize("header", PROXIED.values(), ids=PROXIED)
@pytest.mark.parametrize("kind", ["tcp", "ssl"])
def test_a_proxy_names_its_client(start, kind, header):
    path = f"listeners.{kind}.default"
    more = {f"{path}.proxy_protocol": True, f"{path}.trusted_proxies": ["127.0.0.0/8"], f"{path}.mountpoint": "${host}/"}
    more["authentication_settings.allow_anonymous"] = True
    listeners = Listeners(start, more, shards=2)
    other = "ssl" if kind == "tcp" else "tcp"
    observer = listeners.client(other, "observer")
    observer.subscribe(("+/x", 0))
    plain = socket.create_connection((HOST, listeners.ports[kind]), DEADLINE)
    plain.sendall(header[:10])
    plain.sendall(header[10:])
    stream = transports.wrap(kind, plain)
    stream.sendall(wire.connect(wire.V311, "behind") + wire.publish("x", b"", version=wire.V311))
    assert observer.message().topic == "203.0.113.7/x"
    stream.close()
    with socket.create_connection((HOST, listeners.ports[kind]), DEADLINE) as without:
        without.sendall(wire.connect(wire.V311, "direct"))
        assert without.recv(10) == b""


def test_a_web_proxy_names_its_client(start):
    path = "listeners.ws.default"
    more = {f"{path}.trusted_proxies": "127.0.0.1", f"{path}.mountpoint": "${host}/"}
    listeners = Listeners(start, more | {"authentication_settings.allow_anonymous": True})
    observer = listeners.client("tcp", "observer")
    observer.subscribe(("+/x", 0))
    plain = listeners.plain("ws")
    plain.sendall(request(X_Forwarded_For="198.51.100.1, 203.0.113.9"))
    transports.read_head(plain)
    plain.sendall(frame(BINARY, wire.connect(wire.V311, "behind") + wire.publish("x", b"", version=wire.V311)))
    assert observer.message().topic == "203.0.113.9/x"
    plain.close()


@pytest.mark.parametrize("header, port", [(None, 0), ("x-forwarded-port", 443)])
def test_the_port_header_counts_only_if_it_is_configured(start, header, port):
    path = "listeners.ws.default"
    more = {f"{path}.trusted_proxies": "127.0.0.1", "authentication_settings.allow_anonymous": True}
    listeners = Listeners(start, more | ({f"{path}.websocket.proxy_port_header": header} if header else {}))
    with listeners.plain("ws") as plain:
        plain.sendall(request(X_Forwarded_For="203.0.113.9", X_Forwarded_Port="443"))
        transports.read_head(plain)
        plain.sendall(frame(BINARY, wire.connect(wire.V311, "behind")))
        assert plain.recv(100)
        client = json.loads(listeners.broker.ask("GET", "/api/v5/clients/behind"))
        assert (client["ip_address"], client["port"]) == ("203.0.113.9", port)


def test_a_page_from_elsewhere_is_no_local_client(start):
    listeners = Listeners(start, {"listeners.ws.default.websocket.check_origins": ["https://dash.example.org"]})
    told = {}
    for origin in (None, "http://localhost:3000", "https://dash.example.org", "http://example.org", "null"):
        with listeners.plain("ws") as plain:
            plain.sendall(request(Origin=origin) + frame(BINARY, wire.connect(wire.V311, "page")))
            assert transports.read_head(plain).startswith(b"HTTP/1.1 101 ")
            # A frame's head, and CONNACK, whose last byte is the reason.
            told[origin] = plain.recv(6)[-1]
    assert list(told.values()) == [0, 0, 0, 5, 5], told
