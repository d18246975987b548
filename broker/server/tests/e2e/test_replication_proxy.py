"""Every transport and gateway works through a node that does not lead the client's partition."""

import contextlib
import itertools
import json
import random

import pytest

import quic
import test_gateway_datagrams as mqtt_sn
import test_gateway_stomp as stomp
import transports
import wire
from backends import Http
from broker import HOST, Broker, free_port, until
from datagrams import coap_client, report
from raw import RawClient
from replicated import PERSISTENT, SERVER_UNAVAILABLE, client_led_by, connect, form, leader
from test_listeners import Unix
from test_quic_streams import on_stream

pytestmark = [pytest.mark.skein, pytest.mark.stable_cluster]

BAD_USER_NAME_OR_PASSWORD, KEEP_ALIVE_TIMEOUT, PACKET_TOO_LARGE = 0x86, 0x8D, 0x95
LISTENERS = {kind: f"listeners.{kind}.default" for kind in transports.KINDS}
LISTENERS |= {name: f"listeners.tcp.{name}" for name in ("haproxy", "mounted", "open", "missing")}
LISTENERS |= {name: f"gateway.{name}.listeners.udp.default" for name in ("mqttsn", "coap", "lwm2m")}
LISTENERS |= {"stomp": stomp.LISTENER}
ACCEPTING, LEADING = 1, 2
NUMBERS = itertools.count()


def authenticate(fields):
    """The password is `secret`, and the user name becomes the client ID."""
    if fields["password"] != "secret":
        return {"result": "deny"}
    return {"result": "allow", "clientid_override": fields["username"]}


def settings(index, folder, backend):
    keys = {f"{path}.bind": f"{HOST}:{free_port()}" for name, path in LISTENERS.items() if name != "tcp"}
    for kind in ("ssl", "wss", "quic"):
        keys |= transports.settings(kind, free_port())
    if index == LEADING:
        del keys["listeners.tcp.missing.bind"]
        keys |= {"listeners.tcp.mounted.mountpoint": "other/", "listeners.tcp.open.enable_authn": False}
    return keys | {
        "authentication": [{"backend": "http", "http": {"url": backend.url()}}],
        "authentication_settings.allow_anonymous": True,
        "alarms.client_congestion": "1s",
        "gateway.coap.connection_required": True,
        "listeners.ssl.default.peer_cert_as_username": "cn",
        "listeners.ssl.default.ssl_options.verify": "verify_peer",
        "listeners.ssl.default.ssl_options.cacertfile": str(transports.certificates() / "ca.pem"),
        "listeners.tcp.haproxy.proxy_protocol": True,
        "listeners.tcp.haproxy.trusted_proxies": [HOST],
        "listeners.tcp.unix.bind": f"{folder}/{index}.sock",
    }


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("proxy")
    with contextlib.ExitStack() as cleanup:
        backend = Http(authenticate)
        cleanup.callback(backend.stop)

        def start(settings, text, ready):
            node = Broker(tmp_path_factory.mktemp("node"), settings, text=text)
            cleanup.callback(node.kill)
            cleanup.callback(node.stop)
            return node.start(ready)

        yield form(start, folder, Broker(folder), lambda index: settings(index, folder, backend))


class Route:
    """A new client ID, the node that leads it, and another node to which the client connects."""

    def __init__(self, nodes):
        self.nodes, self.accepting, self.leading = nodes, nodes[ACCEPTING], nodes[LEADING]
        self.id = client_led_by(nodes, self.leading, f"c{next(NUMBERS)}")
        self.up, self.down = f"up/{self.id}", f"down/{self.id}"
        self.peer = self.leading.client(f"peer-{self.id}")
        self.peer.subscribe((self.up, 1))

    def bind(self, listener):
        return self.accepting.settings[f"{LISTENERS.get(listener, listener)}.bind"]

    def port(self, listener):
        return int(self.bind(listener).rpartition(":")[2])

    def dial(self, listener="tcp", **arguments):
        kind = listener if listener in transports.KINDS else "tcp"
        client = RawClient((HOST, self.port(listener)), kind=kind, **arguments)
        self.accepting.clients.append(client)
        return client

    def connect(self, client, **arguments):
        client.connect(self.id, **(PERSISTENT if client.version == wire.V5 else {"clean": False}), **arguments)
        self.assert_proxied()
        return client

    def store_session(self):
        """A clean CONNECT is proxied only if it replaces a persistent session."""
        connect(self.leading, self.id).disconnect()

    def row(self):
        return json.loads(self.leading.get(f"/api/v5/clients/{self.id}"))

    def assert_proxied(self):
        assert leader(self.nodes, self.id) is self.leading
        assert self.row()["connected"]

    def exchange(self, client, size=100):
        client.subscribe((self.down, 2))
        for qos in (0, 1, 2):
            payload = random.randbytes(size)
            client.publish(self.up, payload, qos)
            assert self.peer.message().payload == payload
            self.peer.publish(self.down, payload[::-1], qos)
            message = client.message()
            assert (message.qos, message.payload) == (qos, payload[::-1])


@pytest.fixture
def route(nodes):
    return Route(nodes)


def test_tcp(route, version):
    client = route.connect(route.dial(version=version))
    route.exchange(client)
    client.quiet()
    client.disconnect()
    assert route.connect(route.dial(version=version)).resumed


@pytest.mark.parametrize("kind", ["ws", "wss", "quic"])
def test_websocket_and_single_stream_quic(route, kind):
    route.exchange(route.connect(route.dial(kind)))


def test_tls_with_a_client_certificate(route):
    route.exchange(route.connect(route.dial("ssl", context=transports.tls("client"))))
    assert route.row()["username"] == "device-1"


def test_unix_socket(route):
    with Unix(route.bind("listeners.tcp.unix")) as client:
        route.exchange(route.connect(client))


def test_proxy_protocol(route):
    client = route.dial("haproxy")
    client.send(b"PROXY TCP4 127.0.0.9 127.0.0.1 40000 1883\r\n")
    route.exchange(route.connect(client))
    assert route.row()["ip_address"] == "127.0.0.9"


def test_a_quic_data_stream_works_and_its_loss_repeats_deliveries(route):
    control = route.connect(route.dial("quic"))
    data = on_stream(control.socket.connection.stream())
    data.publish(route.up, b"up", 2)
    assert route.peer.message().payload == b"up"
    data.subscribe((route.down, 1))
    route.peer.publish(route.down, b"down", 1)
    assert data.expect(wire.PUBLISH).payload == b"down"
    data.socket.reset()
    again = control.message()
    assert (again.payload, again.dup) == (b"down", True)


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_quic_data_stream_may_use_a_packet_id_that_awaits_pubrel(route, reconnects):
    control = route.connect(route.dial("quic"))
    control.send(wire.publish(route.up, b"first", 2, 1))
    control.expect(wire.PUBREC)
    if reconnects:
        control = route.connect(route.dial("quic"))
    on_stream(control.socket.connection.stream()).publish(route.up, b"second", 2)
    assert route.peer.payloads(2) == [b"first", b"second"]


def test_an_unread_quic_stream_blocks_no_other_and_loses_nothing(route):
    control = route.dial("quic", context=quic.configuration(max_stream_data=4096))
    control.connect(route.id, clean=False, props={"session_expiry": 60, "receive_maximum": 8})
    route.assert_proxied()
    connection = control.socket.connection
    data = on_stream(connection.stream())
    data.subscribe((route.down, 1))
    control.subscribe((f"{route.down}/control", 1))
    connection.hold(data.socket.number)
    payloads = [random.randbytes(2000) for _ in range(30)]
    route.peer.publish_many((route.down, payload) for payload in payloads)
    route.peer.publish(f"{route.down}/control", b"passes", 1)
    assert control.message().payload == b"passes"
    connection.go_on()
    assert data.payloads(len(payloads)) == payloads


def test_a_ping_overtakes_the_backlog_of_a_quic_client_with_one_stream(route):
    client = route.connect(route.dial("quic", context=quic.configuration(max_stream_data=4096)))
    client.subscribe((route.down, 1))
    connection = client.socket.connection
    connection.hold(client.socket.number)
    route.peer.publish_many((route.down, bytes(4000)) for _ in range(200))
    assert 0 < route.row()["inflight_cnt"] < 20
    client.send(wire.PING)
    connection.go_on()
    assert wire.PINGRESP in (client.recv().kind for _ in range(150))


def test_the_leader_learns_of_a_quic_migration(route):
    client = route.connect(route.dial("quic"))
    client.quiet()
    port = client.socket.connection.rebind()
    until(lambda: client.quiet() or route.row()["port"] == port, "the leader has the new port")


def test_stomp(route):
    route.store_session()
    client = stomp.Raw(route.port("stomp"), f"CONNECT\nlogin:{route.id}\npasscode:secret\n\n\0".encode())
    with client.socket, client.file:
        assert client.frame().startswith("CONNECTED")
        route.assert_proxied()
        assert client.ask(f"SUBSCRIBE\nid:s\ndestination:{route.down}\nreceipt:1\n\n\0".encode()).startswith("RECEIPT")
        client.socket.sendall(f"SEND\ndestination:{route.up}\n\nup\0".encode())
        assert route.peer.message().payload == b"up"
        route.peer.publish(route.down, b"down")
        assert client.frame().endswith("\n\ndown")


def test_mqtt_sn_with_a_will_dialog(route):
    route.peer.subscribe("up")
    device = mqtt_sn.Udp(route.port("mqttsn"))
    assert device.ask(mqtt_sn.connect(route.id, will=True, clean=False)) == b"\x02\x06"
    assert device.ask(mqtt_sn.message(0x07, b"\0will")) == b"\x02\x08"
    assert device.ask(mqtt_sn.message(0x09, b"gone")) == mqtt_sn.CONNACK
    route.assert_proxied()
    assert device.ask(mqtt_sn.subscribe(b"dn"))[1] == mqtt_sn.SUBACK
    device.send(mqtt_sn.publish(b"up", b"up"))
    assert route.peer.message().payload == b"up"
    route.peer.publish("dn", b"down")
    assert device.receive().endswith(b"down")


def test_coap(route):
    route.store_session()
    base = f"coap://{HOST}:{route.port('coap')}"
    token = coap_client("-m", "post", f"{base}/mqtt/connection?clientid={route.id}")
    route.assert_proxied()
    assert coap_client("-m", "post", "-e", "up", f"{base}/ps/{route.up}?clientid={route.id}&token={int(token)}") == ""
    assert route.peer.message().payload == b"up"


def test_lwm2m(route):
    route.store_session()
    route.peer.subscribe((f"lwm2m/{route.id}/up/#", 1))
    uri = f"coap://{HOST}:{route.port('lwm2m')}/rd?ep={route.id}&lwm2m=1.1&lt=60"
    assert coap_client("-m", "post", "-t", "40", "-e", "</3/0>", uri) == ""
    assert report(route.peer)[1]["msgType"] == "register"
    route.assert_proxied()


def test_a_wrong_password_is_refused_and_takes_nothing_over(route):
    owner = route.connect(route.dial(), user=route.id, password=b"secret")
    other = route.dial()
    other.connect(route.id, BAD_USER_NAME_OR_PASSWORD, user=route.id, password=b"wrong", **PERSISTENT)
    other.expect_closed()
    route.exchange(owner)


@pytest.mark.parametrize("first_leader", range(3))
def test_an_overridden_client_id_finds_its_session(route, first_leader):
    route.store_session()
    presented = client_led_by(route.nodes, route.nodes[first_leader], f"alias-{route.id}")
    client = route.dial()
    assert client.connect(presented, user=route.id, password=b"secret", **PERSISTENT).session_present
    route.assert_proxied()
    route.exchange(client)


@pytest.mark.parametrize("listener", ["missing", "mounted", "open"])
def test_a_listener_that_differs_on_the_leader_fails_closed(route, listener):
    client = route.dial(listener)
    assert "listener" in client.connect(route.id, SERVER_UNAVAILABLE, **PERSISTENT).get("reason_string")
    client.expect_closed()


def test_messages_may_exceed_the_window_but_not_the_maximum_packet_size(route):
    client = route.connect(route.dial())
    route.exchange(client, 900_000)
    client.quiet()
    client.send(wire.publish(route.up, b"last") + b"\x30" + wire.varint(2 << 20))
    client.expect_disconnect(PACKET_TOO_LARGE)
    assert route.peer.message().payload == b"last"


def test_packets_before_the_end_of_the_connection_precede_the_will(route):
    client = route.connect(route.dial(), will=wire.Will(route.up))
    payloads = [random.randbytes(200) for _ in range(1000)]
    client.send(b"".join(wire.publish(route.up, payload) for payload in payloads))
    client.close()
    assert route.peer.payloads(len(payloads) + 1) == [*payloads, b"gone"]


def test_the_leader_enforces_keep_alive(route):
    client = route.dial()
    client.connect(route.id, keep_alive=1, **PERSISTENT)
    client.expect_disconnect(KEEP_ALIVE_TIMEOUT)


def test_a_slow_reader_is_congested_on_the_leader_and_blocks_no_other_client(route):
    other = Route(route.nodes)
    slow = route.connect(route.dial(receive_buffer=65536))
    slow.subscribe((route.down, 1))
    payloads = [random.randbytes(100_000) for _ in range(100)]
    route.peer.publish_many((route.down, payload) for payload in payloads)
    until(lambda: route.leading.counter("congested_connections.count") == 1, "the leader holds back", pause=0.1)
    other.exchange(other.connect(other.dial()))
    assert slow.payloads(len(payloads)) == payloads
