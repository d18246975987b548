"""What cannot be checked is refused and not acknowledged: on three nodes, and through the gateways."""

import base64
import hmac
import itertools
import json
import socket

import pytest

import wire
from backends import Http
from bridges import OPEN_ACCESS, ok
from broker import DEADLINE, HOST, free_port, until
from replicated import PERSISTENT, SMALL, collect, form, store_session

pytestmark = pytest.mark.skein

SECRET = "0123456789abcdef" * 2
JWT = {"mechanism": "jwt", "secret": SECRET}
UNAVAILABLE, NOT_AUTHORIZED = 0x83, 0x87
IDS = itertools.count(1)


def token(**claims):
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    signed = b".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return (signed + b"." + encoded(hmac.digest(SECRET.encode(), signed, "sha256"))).decode()


def listeners(_index):
    kinds = {"stomp": "tcp", "mqttsn": "udp", "coap": "udp", "lwm2m": "udp"}
    binds = {f"gateway.{name}.listeners.{kind}.default.bind": f"{HOST}:{free_port()}" for name, kind in kinds.items()}
    return SMALL | binds


def dial(node, name, kind="udp"):
    peer = socket.socket(type=socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM)
    peer.settimeout(DEADLINE)
    peer.connect((HOST, int(node.settings[f"gateway.{name}.listeners.{kind}.default.bind"].rpartition(":")[2])))
    return peer


def coap(node, name, target):
    """The response code for a confirmable POST."""
    path, _, query = target.partition("?")
    options = [(11, it) for it in path.split("/")] + [(15, it) for it in query.split("&") if it]
    request, before = b"\x40\x02" + next(IDS).to_bytes(2, "big"), 0
    for number, value in options:
        length = bytes([(number - before) << 4 | min(len(value), 13)] + ([len(value) - 13] if len(value) > 12 else []))
        request, before = request + length + value.encode(), number
    with dial(node, name) as peer:
        peer.send(request)
        while not (code := peer.recv(2048)[1]):
            pass
    return f"{code >> 5}.{code & 31:02}"


def stomp(node, password=None):
    """The last answer to a CONNECT, and to a SEND that wants a receipt."""
    login = f"login:u\npasscode:{password}\n" if password else ""
    with dial(node, "stomp", "tcp") as peer, peer.makefile("rb") as reader:
        for frame in f"CONNECT\naccept-version:1.2\n{login}\n\0", "SEND\ndestination:up\nreceipt:r\n\nx\0":
            peer.sendall(frame.encode())
            answer = b"".join(iter(lambda: reader.read(1) or b"\0", b"\0")).decode().strip()
            if answer.startswith("ERROR"):
                break
    return answer


def mqtt_sn(node):
    """The return codes of CONNACK, and if that accepts, of PUBACK and SUBACK."""
    codes, name = [], f"sn{next(IDS)}".encode()
    with dial(node, "mqttsn") as peer:
        for body in b"\x04\x04\x01\0\x3c" + name, b"\x0c\x22up\0\x01x", b"\x12\x22\0\x02dn":
            peer.send(bytes([len(body) + 1]) + body)
            codes.append(peer.recv(2048)[-1])
            if codes[0]:
                break
    return codes


def publish_code(node):
    with node.client(f"p{next(IDS)}") as client:
        return client.publish("probe", "x", 1).code


def configure(nodes, values, is_in_force):
    ok(nodes[0], "PUT", "/configs", values, OPEN_ACCESS)
    for node in nodes:
        until(lambda node=node: is_in_force(node), f"{values} is in force", pause=0.1)


def assert_mqtt_must_retry(node):
    new = node.client(f"new{next(IDS)}")
    assert [new.publish("up", "lost", qos).code for qos in (1, 2)] == [UNAVAILABLE] * 2
    assert new.subscribe("dn").codes == [UNAVAILABLE]
    for packet in (
        wire.publish("up", "lost", 1, 1, version=wire.V311),
        wire.publish("up", "lost", 2, 1, version=wire.V311),
        wire.subscribe(1, "dn", version=wire.V311),
    ):
        old = node.client(f"old{next(IDS)}", wire.V311)
        old.send(packet)
        old.expect_closed()
    node.dial().connect("will", 0x88, will=wire.Will("gone"))
    node.dial(wire.V311).connect("will", 3, will=wire.Will("gone"))
    node.dial().connect("device", 0x88, **PERSISTENT)


def assert_all_must_retry(nodes):
    for node in nodes:
        assert_mqtt_must_retry(node)
    assert mqtt_sn(nodes[1]) == [0, 1, 1]
    assert coap(nodes[2], "coap", "ps/up") == "5.03"
    assert coap(nodes[1], "lwm2m", "rd?ep=d") == "5.03"
    assert "try again" in stomp(nodes[2])


def check_authorization(nodes, service, answer):
    source = {"type": "http", "http": {"url": service.url()}, "questions": {"timeout": "1s"}}
    configure(nodes, {"authorization.sources": [source]}, lambda node: publish_code(node) == NOT_AUTHORIZED)
    store_session(nodes[0], "device", ("commands", 1))
    nodes[1].client("sender").publish("commands", "open", 1)
    for answer[0] in 404, 500, ("text/html", "<html>"):
        assert_all_must_retry(nodes)
    answer[0], service.hangs = None, True
    assert publish_code(nodes[2]) == UNAVAILABLE
    service.hangs = False
    service.goes_on.set()
    disabled = {"authorization.sources": [source | {"enable": False}]}
    configure(nodes, disabled, lambda node: publish_code(node) == UNAVAILABLE)
    assert_all_must_retry(nodes)

    configure(nodes, {"authorization.sources": []}, lambda node: publish_code(node) == 0x10)
    assert collect(nodes[2], "device", 1) == ["open"]
    configure(nodes, {"authorization.no_match": "deny"}, lambda node: publish_code(node) == NOT_AUTHORIZED)
    assert mqtt_sn(nodes[1]) == [0, 3, 3]
    assert (coap(nodes[2], "coap", "ps/up"), coap(nodes[1], "lwm2m", "rd?ep=d")) == ("4.01", "4.03")
    assert "NotAuthorized" in stomp(nodes[2])
    configure(nodes, {"authorization.no_match": "allow"}, lambda node: publish_code(node) == 0x10)


def login_code(node, password):
    with node.dial() as client:
        client.send(wire.connect(wire.V5, f"c{next(IDS)}", user="u", password=password))
        return client.expect(wire.CONNACK).code


def assert_logins(nodes, password, mqtt, over_coap):
    assert [login_code(node, password) for node in nodes] == [mqtt] * 3
    assert coap(nodes[2], "coap", f"ps/up?clientid=c&username=u&password={password}") == over_coap
    assert coap(nodes[1], "lwm2m", f"rd?ep=d&username=u&password={password}") == over_coap
    assert stomp(nodes[2], password).startswith("ERROR")


def check_authentication(nodes, service, answer):
    own, foreign = token(), token(aud="wiki")
    configure(nodes, {"authentication": [JWT]}, lambda node: login_code(node, foreign) == 0x86)
    assert_logins(nodes, foreign, 0x86, "4.01")
    assert login_code(nodes[1], own) == 0
    configure(nodes, {"authentication": [JWT | {"enable": False}]}, lambda node: login_code(node, own) == 0x88)
    assert_logins(nodes, own, 0x88, "5.03")
    backend = {"backend": "http", "http": {"url": service.url()}}
    configure(nodes, {"authentication": [backend]}, lambda node: login_code(node, own) == 0)
    connected = nodes[1].client("connected", user="u", password=own)
    answer[0] = 404
    assert_logins(nodes, own, 0x88, "5.03")

    # A hook server that no node has ever reached.
    hooks = {"authentication": [], "exhook.servers": [{"name": "s", "url": f"http://{HOST}:{free_port()}"}]}
    configure(nodes, hooks, lambda node: login_code(node, own) == 0x88)
    assert_logins(nodes, own, 0x88, "5.03")
    assert mqtt_sn(nodes[2]) == [1]
    assert connected.publish("up", "lost", 1).code == UNAVAILABLE


@pytest.mark.stable_cluster
def test_in_a_cluster_nothing_unchecked_is_admitted_acknowledged_or_revoked(start, tmp_path, idle):
    answer = [None]
    service = Http(lambda asked: answer[0] or {"result": "deny" if asked.get("topic") == "probe" else "allow"})
    nodes = form(start, tmp_path, idle, listeners, shards=(1, 1, 2))
    for node in nodes:
        node.expect_log("denied|refused|backend|alarm")
    try:
        check_authorization(nodes, service, answer)
        check_authentication(nodes, service, answer)
    finally:
        service.stop()


@pytest.mark.parametrize("source", ["seeds", "seeds_file"])
def test_a_new_node_that_reaches_no_seed_refuses_the_clients_of_gateways(start, tmp_path, idle, source):
    key, port = tmp_path / "cluster.key", free_port()
    assert idle.cli("cluster", "keygen", str(key)).returncode == 0
    seeds = f"127.0.0.9:{port}" if source == "seeds" else str(tmp_path / "missing")
    cluster = {"cluster.key_file": str(key), "cluster.bind": f"{HOST}:{port}", f"cluster.{source}": seeds}
    node = start(cluster | listeners(0) | {"cluster.join_wait": "1ms"}, ready=False)
    node.expect_log("denied|refused|seeds_not_read")
    until(lambda: "cluster_awaited" in node.log(), "it waits for the cluster")
    assert_logins([node] * 3, "secret", 0x88, "5.03")
    assert mqtt_sn(node) == [1]
