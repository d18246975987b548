"""The CoAP gateway, with libcoap's client and aiocoap."""

import asyncio

import aiocoap
import pytest

import transports
from broker import DEADLINE, HOST, until
from datagrams import acl, coap_client, gateway, on_first_node
from test_cluster import form, reach

pytestmark = [pytest.mark.skein, pytest.mark.transports]
# libcoap's client reads at most 20,000 bytes from standard input.
BODY = "".join(f"{number:05}" for number in range(3900))


def publish_and_read(peer, base, *options, program="coap-client-notls"):
    """A body goes to an MQTT client, and another comes from it, both in many blocks."""
    peer.subscribe(("up/x", 1))
    assert coap_client(*options, "-m", "post", "-f", "-", f"{base}/ps/up/x", program=program, body=BODY.encode()) == ""
    message = peer.message()
    assert (message.qos, message.payload) == (1, BODY.encode())
    peer.publish("down/x", BODY[::-1], 1, retain=True)
    assert coap_client(*options, f"{base}/ps/down/x", program=program) == BODY[::-1]


@pytest.mark.parametrize("shards", [1, 2])
def test_libcoap_to_and_from_an_mqtt_client(start, tmp_path, shards):
    settings, port = gateway("coap")
    settings |= acl(tmp_path, "deny all publish secret\nallow all\n") | {"node.shards": shards}
    peer = start(settings).client("peer")
    base = f"coap://{HOST}:{port}"
    publish_and_read(peer, base)
    assert coap_client(f"{base}/ps/nothing").startswith("4.04")
    assert coap_client("-m", "post", "-e", "x", f"{base}/ps/secret").startswith("4.01")
    assert coap_client("-N", "-m", "post", "-e", "once", f"{base}/ps/up/x?retain=true") == ""
    message = peer.message()
    assert (message.qos, message.payload) == (0, b"once")
    assert coap_client("-s", "2", f"{base}/ps/up/+") == "once"


@pytest.mark.parametrize("program", ["coap-client-openssl", "coap-client-gnutls"])
@pytest.mark.parametrize("keys", ["psk", "certificates"])
def test_libcoap_over_dtls(start, tmp_path, program, keys):
    if keys == "psk":
        (tmp_path / "keys").write_text("device-7:sixteen-byte-key\n")
        listener = {"psk_file": str(tmp_path / "keys"), "psk_format": "text"}
        options = ["-u", "device-7", "-k", "sixteen-byte-key"]
    else:
        folder = transports.certificates()
        files = {"certfile": "server.pem", "keyfile": "server.key", "cacertfile": "ca.pem"}
        listener = {key: str(folder / name) for key, name in files.items()} | {"verify": "verify_peer"}
        options = ["-c", folder / "client.pem", "-j", folder / "client.key", "-C", folder / "ca.pem"]
    listener = {f"dtls_options.{key}": value for key, value in listener.items()}
    settings, port = gateway("coap", kind="dtls", listener=listener)
    publish_and_read(start(settings).client("peer"), f"coaps://{HOST}:{port}", *options, program=program)


def test_connection_mode_with_a_new_port_for_each_request(start):
    settings, port = gateway("coap", {"connection_required": True})
    peer = start(settings | {"node.shards": 2}).client("peer")
    peer.subscribe(("up", 1))
    base = f"coap://{HOST}:{port}"
    assert coap_client("-m", "post", "-e", "x", f"{base}/ps/up").startswith("4.00")
    token = coap_client("-m", "post", f"{base}/mqtt/connection?clientid=c")
    query = f"?clientid=c&token={int(token)}"
    assert coap_client("-m", "post", "-e", "x", f"{base}/ps/up?clientid=c&token=1").startswith("4.00")
    for number in range(4):
        assert coap_client("-m", "post", "-e", str(number), f"{base}/ps/up{query}") == ""
    assert peer.payloads(4) == [b"0", b"1", b"2", b"3"]
    assert coap_client("-m", "put", f"{base}/mqtt/connection{query}") == ""
    assert coap_client("-m", "delete", f"{base}/mqtt/connection{query}") == ""
    assert coap_client("-m", "put", f"{base}/mqtt/connection{query}").startswith("4.00")


async def publish_and_observe(peer, base):
    context = await aiocoap.Context.create_client_context()
    try:
        post = aiocoap.Message(code=aiocoap.POST, uri=f"{base}/ps/up/x", payload=BODY.encode())
        assert (await context.request(post).response).code == aiocoap.CHANGED
        assert peer.payloads(1) == [BODY.encode()]
        request = context.request(aiocoap.Message(code=aiocoap.GET, uri=f"{base}/ps/down/+", observe=0))
        assert (await request.response).code == aiocoap.CONTENT
        notifications = aiter(request.observation)
        for payload, qos, retain in (("first", 1, True), ("second", 0, False), (BODY, 2, False)):
            peer.publish("down/x", payload, qos, retain)
            assert (await anext(notifications)).payload == payload.encode()
    finally:
        await context.shutdown()


@pytest.mark.core
def test_aiocoap_to_and_from_an_mqtt_client(start):
    settings, port = gateway("coap")
    peer = start(settings).client("peer")
    peer.subscribe(("up/x", 1))
    asyncio.run(asyncio.wait_for(publish_and_observe(peer, f"coap://{HOST}:{port}"), 2 * DEADLINE))


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_across_a_cluster(start, tmp_path, idle):
    settings, port = gateway("coap")
    nodes = form(on_first_node(start, settings), tmp_path, idle)
    peer = nodes[1].client("peer")
    peer.subscribe(("up/x", 1))
    reach(nodes[0].client("probe"), peer, "up/x")
    # With a subscriber on the gateway's node, the route exists before the observation does.
    local = nodes[0].client("local")
    local.subscribe(("down/+", 1))
    reach(peer, local, "down/x")
    base = f"coap://{HOST}:{port}"
    asyncio.run(asyncio.wait_for(publish_and_observe(peer, base), 2 * DEADLINE))
    until(lambda: coap_client(f"{base}/ps/down/x") == "first", "the retained message is replicated")
