"""A gateway changes nothing for a client that authentication refuses."""

import contextlib
import itertools
import select
import socket
import threading

import pytest

import test_gateway_stomp as stomp
import transports
from broker import HOST, until
from datagrams import acl, gateway, report
from test_api import api
from test_gateway_datagrams import (
    CONNACK,
    KEY,
    Dtls,
    Udp,
    connect,
    counter,
    exchange,
    message,
    psk,
    publish,
    serve,
    serve_psk,
    subscriber,
)

pytestmark = [pytest.mark.skein, pytest.mark.transports]

REFUSED, WILLTOPICREQ, WILLMSGREQ, DISCONNECT = b"\x03\x05\x03", b"\x02\x06", b"\x02\x08", b"\x02\x18"
PINGRESP = b"\x02\x17"
OTHER_HOST = "127.0.0.2"
GET, POST = 1, 2
MESSAGE_IDS = itertools.count(1)


def allow(expression):
    return {"mechanism": "cinfo", "checks": [{"is_match": expression, "result": "allow"}]}


def coap(method, target, observe=False):
    """A CON whose token is its message ID."""
    path, _, query = target.partition("?")
    options = [(6, "")] * observe + [(11, it) for it in path.split("/")] + [(15, it) for it in query.split("&") if it]
    datagram, before = bytes([0x42, method]) + next(MESSAGE_IDS).to_bytes(2, "big") * 2, 0
    for number, value in options:
        assert len(value) < 13
        datagram, before = datagram + bytes([(number - before) << 4 | len(value)]) + value.encode(), number
    return datagram


def code(datagram):
    return f"{datagram[1] >> 5}.{datagram[1] & 31:02}"


def assert_connected(device, mqtt):
    device.send(publish(b"up", b"own"))
    assert mqtt.message().payload == b"own"
    mqtt.publish("dn", "y")
    assert device.receive().endswith(b"y")


def test_a_refused_host_gets_nothing_of_an_mqtt_sn_client(start):
    broker, port = serve(start, authentication=allow(f"peerhost in ('{HOST}/32')"))
    broker.expect_log("denied|refused")
    mqtt, owner = subscriber(broker), Udp(port)
    exchange(owner, mqtt, "c")
    for will, clean, protocol in itertools.product((False, True), (False, True), (1, 2)):
        stranger = Udp(port, OTHER_HOST)
        assert stranger.ask(connect("c", will, clean, protocol)) == REFUSED
        stranger.send(message(0x07, b""))
        assert stranger.ask(publish(b"up", b"foreign")) == DISCONNECT
        assert stranger.ask(message(0x16, b"c")) == DISCONNECT
        assert_connected(owner, mqtt)


def test_only_an_accepted_connect_replaces_the_mqtt_sn_client_of_its_address(start):
    broker, port = serve(start, authentication=allow("clientid != 'bad'"))
    broker.expect_log("denied|refused")
    mqtt, device = subscriber(broker), Udp(port)
    # Their sessions are on both shards.
    for number in range(8):
        exchange(device, mqtt, f"c{number}")
        for will in (False, True):
            assert device.ask(connect("bad", will)) == REFUSED
        assert_connected(device, mqtt)
    until(
        lambda: broker.metrics()['skein_listener_connections{listener="mqttsn:udp:default"}'] == 1,
        "no other connection is left",
    )


def test_a_will_dialog_counts_as_one_connect(start):
    _, port = serve(start, listener={"max_conn_rate_per_client": "1/h"})
    for number in range(8):
        device = Udp(port)
        assert device.ask(connect(f"c{number}", will=True)) == WILLTOPICREQ
        assert device.ask(message(0x07, b"\0will")) == WILLMSGREQ
        assert device.ask(message(0x09, b"gone")) == CONNACK


def test_refused_messages_of_qos_minus_one_are_counted(start):
    broker, port = serve(start, authentication=allow("clientid == 'known'"))
    broker.expect_log("denied|refused")
    device = Udp(port)
    for _ in range(3):
        device.send(message(0x0C, b"\x62up\0\0x"))
    until(lambda: counter(broker, "messages_dropped") == 3, "all are counted")


@contextlib.contextmanager
def one_address(port):
    """Yields a port whose clients all reach `port` from one address. Answers go to the one that sent last."""
    back, front, done = Udp(port).socket, socket.socket(type=socket.SOCK_DGRAM), threading.Event()
    front.bind((HOST, 0))

    def relay():
        client = None
        while not done.is_set():
            for ready in select.select([front, back], [], [], 0.05)[0]:
                datagram, sender = ready.recvfrom(65536)
                if ready is front:
                    client = sender
                    back.send(datagram)
                else:
                    front.sendto(datagram, client)

    thread = threading.Thread(target=relay)
    thread.start()
    try:
        yield front.getsockname()[1]
    finally:
        done.set()
        thread.join()


def test_only_a_complete_handshake_replaces_the_dtls_session_of_its_address(start, tmp_path):
    broker, port = serve_psk(start, tmp_path, idle_timeout="3s")
    mqtt = subscriber(broker)
    with one_address(port) as shared, Dtls(shared, *psk()) as owner:
        exchange(owner, mqtt, "c")
        with Dtls(shared, *psk(key=KEY[::-1])):
            until(lambda: counter(broker, "handshakes_failed") >= 1, "the handshake fails")
        assert_connected(owner, mqtt)
        with Dtls(shared, *psk()) as restarted:
            assert_connected(restarted, mqtt)
        with Dtls(shared, *psk("two")) as other:
            assert other.ask(publish(b"up", b"foreign")) == DISCONNECT
        with Dtls(shared, *psk()) as returned:
            assert returned.ask(message(0x16, b"c")) == PINGRESP


def test_a_dtls_session_without_an_identity_does_not_inherit_the_client_of_its_address(start):
    files = {"certfile": "server.pem", "keyfile": "server.key"}
    listener = {f"dtls_options.{key}": str(transports.certificates() / name) for key, name in files.items()}
    settings, port = gateway("lwm2m", {"authentication": allow("username == 'a'")}, "dtls", listener)
    broker = start(settings)
    with one_address(port) as shared:
        with Dtls(shared) as owner:
            assert code(owner.ask(coap(POST, "rd?ep=d&username=a"))) == "2.01"
            assert code(owner.ask(coap(POST, "dp"))) == "4.15"
        with Dtls(shared) as stranger:
            assert code(stranger.ask(coap(POST, "dp"))) == "4.04"
    assert api(broker, "GET", "/gateways/lwm2m/clients/d")[1]["connected"]


def test_a_coap_observer_outlives_wrong_credentials_and_hears_of_a_takeover(start):
    settings, port = gateway("coap", {"authentication": allow("username == 'a'"), "validate_address": "never"})
    broker = start(settings | {"node.shards": 2})
    broker.expect_log("denied|refused")
    mqtt, observer, observe = broker.client("m"), Udp(port), coap(GET, "ps/t?clientid=c&username=a", observe=True)
    assert code(observer.ask(observe)) == "2.05"
    for sender, path in itertools.product((observer, Udp(port)), ("ps/t", "mqtt/connection")):
        assert code(sender.ask(coap(POST, f"{path}?clientid=c&username=b"))) == "4.01"
        mqtt.publish("t", "x")
        assert observer.receive().endswith(b"\xffx")
    assert code(Udp(port).ask(coap(POST, "ps/u?clientid=c&username=a"))) == "2.04"
    last = observer.receive()
    assert (code(last), last[4:]) == ("5.03", observe[4:6])


def test_the_gateways_disconnect_a_deleted_user(start):
    settings, stomp_port = gateway("stomp", kind="tcp")
    del settings["gateway.stomp.validate_address"]
    more, coap_port = gateway("coap", {"validate_address": "never"})
    last, lwm2m_port = gateway("lwm2m")
    broker = start(settings | more | last | {"authentication": [{"backend": "built_in_database"}], "node.shards": 2})
    users = "/authentication/password_based:built_in_database/users"
    assert api(broker, "POST", users, {"user_id": "a", "password": "x"})[0] == 200
    frames, observer = stomp.Raw(stomp_port, b"CONNECT\nlogin:a\npasscode:x\n\n\0"), Udp(coap_port)
    assert frames.frame().startswith("CONNECTED")
    assert code(observer.ask(coap(GET, "ps/t?clientid=c&username=a&password=x", observe=True))) == "2.05"
    assert code(Udp(lwm2m_port).ask(coap(POST, "rd?ep=d&username=a&password=x"))) == "2.01"
    assert len(api(broker, "GET", "/clients?conn_state=connected")[1]["data"]) == 3
    assert api(broker, "DELETE", f"{users}/a")[0] == 200
    assert api(broker, "GET", "/clients?conn_state=connected")[1]["data"] == []
    assert frames.frame().startswith("ERROR") and frames.frame() == ""
    assert code(observer.receive()) == "5.03"


@pytest.mark.core
def test_an_lwm2m_device_outlives_a_refused_registration(start, tmp_path):
    settings, port = gateway("lwm2m", {"authentication": allow("username == 'a'")})
    broker = start(settings | acl(tmp_path, "deny client deaf subscribe #\nallow all\n") | {"node.shards": 2})
    broker.expect_log("denied|refused")
    device = Udp(port)
    assert code(device.ask(coap(POST, "rd?ep=d&username=a&lt=300"))) == "2.01"
    for sender in (device, Udp(port)):
        assert code(sender.ask(coap(POST, "rd?ep=d&username=b&lt=400"))) == "4.01"
        assert api(broker, "GET", "/gateways/lwm2m/clients/d")[1]["lifetime"] == 300
    assert code(device.ask(coap(POST, "rd?ep=d&username=a&lt=500"))) == "2.01"
    assert api(broker, "GET", "/gateways/lwm2m/clients/d")[1]["lifetime"] == 500
    assert code(Udp(port).ask(coap(POST, "rd?ep=deaf&username=a"))) == "4.03"


@pytest.mark.parametrize(("own", "expected"), [({}, "4.00"), ({"bind_endpoint_name": False}, "2.01")])
def test_a_dtls_key_registers_only_its_own_endpoint_name(start, tmp_path, own, expected):
    (tmp_path / "keys").write_text(f"one:{KEY}\ntwo:{KEY}\n")
    settings, port = gateway("lwm2m", own, "dtls", {"dtls_options.psk_file": str(tmp_path / "keys")})
    mqtt = start(settings).client("m")
    mqtt.subscribe("lwm2m/#")
    with Dtls(port, *psk("two")) as device:
        assert code(device.ask(coap(POST, "rd?ep=two"))) == "2.01"
        assert report(mqtt)[1]["data"]["ep"] == "two"
        assert code(device.ask(coap(POST, "rd?ep=one"))) == expected


def test_a_refused_stomp_login_takes_nothing_over_and_its_frames_are_ignored(start):
    broker, port = stomp.serve(start, {"gateway.stomp.authentication": allow("username == 'a'")})
    broker.expect_log("denied|refused")
    mqtt, owner = subscriber(broker), stomp.Raw(port, b"CONNECT\nclient-id:c\nlogin:a\n\n\0")
    assert owner.frame().startswith("CONNECTED")
    stranger = stomp.Raw(port, b"CONNECT\nclient-id:c\nlogin:b\n\n\0SEND\ndestination:up\n\nforeign\0")
    assert "Login failed" in stranger.frame()
    assert owner.ask(b"SEND\ndestination:up\nreceipt:r\n\nown\0").startswith("RECEIPT")
    assert mqtt.message().payload == b"own"


def test_a_user_name_that_the_gateways_chain_has_not_verified_gets_no_mount_point(start):
    own = {"authentication": allow(f"peerhost in ('{HOST}/32')"), "mountpoint": "users/${username}/"}
    settings = {f"gateway.stomp.{key}": value for key, value in own.items()}
    broker, port = stomp.serve(start, settings | {"listeners.tcp.default.mountpoint": "local/${username}/"})
    broker.client("unaffected", user="alice")
    broker.expect_log("denied|refused")
    assert "NotAuthorized" in stomp.login(port, "alice", "guess")
