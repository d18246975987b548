"""QUIC clients that change their address behind a UDP load balancer."""

import socket
import subprocess

import pytest

import transports
import unpacked
import wire
from broker import DEADLINE, HOST, free_port, until
from replicated import form
from test_guide_examples import block
from test_listeners import reload
from test_quic import DENIED, PATH, Listening

pytestmark = [pytest.mark.skein, pytest.mark.transports]


@pytest.fixture
def nginx(tmp_path):
    """The port of nginx with the guide's configuration, and the port to which it sends."""
    module = unpacked.root_of("nginx") / "usr/lib/nginx/modules/ngx_stream_module.so"
    if not module.exists():
        pytest.skip("nginx's stream module is neither unpacked nor installed")
    front, back = free_port(), free_port()
    stream = block("listener-reference.md", "nginx").replace("listen 14567", f"listen {HOST}:{front}")
    stream = stream.replace("10.0.0.", "127.0.0.").replace(":14567;", f":{back};")
    assert stream.count("server 127.0.0.") == 3
    # With round robin, each new port is certain to reach another node.
    stream = stream.replace("hash $remote_addr consistent;", "")
    (tmp_path / "nginx.conf").write_text(
        f"load_module {module}; daemon off; master_process off; pid nginx.pid; events {{}}\n{stream}"
    )
    with subprocess.Popen([unpacked.program("nginx"), "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            until((tmp_path / "nginx.pid").exists, "nginx listens")
            yield front, back
        finally:
            process.kill()


@pytest.mark.stable_cluster
def test_in_a_cluster_a_connection_continues_through_every_node(nginx, start, tmp_path, idle):
    front, back = nginx
    rules = {f"{PATH}.access_rules": ["deny 127.0.0.9", "allow all"]}
    nodes = form(start, tmp_path, idle, lambda index: transports.settings("quic", back, f"127.0.0.{index + 1}") | rules)
    for number in range(6):
        client = Listening.on(nodes[0], front).client(f"car-{number}")
        client.subscribe((f"to/{number}", 0))
        for move in range(3):
            client.socket.connection.rebind()
            payload = bytes([move]) * 20_000
            client.publish(f"to/{number}", payload)
            assert client.message().payload == payload
    assert all(node.counter("client.moved") for node in nodes)

    # Without a proxy that hides it, the client's address is checked, and not the relaying node's.
    client = Listening.on(nodes[0], back).client("denied")
    client.quiet()
    connection = client.socket.connection
    with connection.changed:
        connection.quic._network_paths[0].addr = ("127.0.0.2", back)
        connection.rebind("127.0.0.9")
    client.send(wire.PING)
    assert connection.close_code() == DENIED


def test_connection_ids_carry_the_server_id_and_still_find_their_shard(start):
    key = f"{PATH}.quic_options.server_id"
    listening = Listening(start, {key: "0a01"}, shards=3)
    for number in range(6):
        client = listening.client(f"car-{number}")
        assert client.socket.connection.quic._peer_cid.cid[:3] == bytes([10, 0x0A, 0x01])
        client.socket.connection.rebind()
        client.quiet()
    listening.broker.expect_log("server_id")
    for value, problem in ("0a02", "restart the broker"), ("abc", "hexadecimal"), ("ab" * 9, "1 to 8 bytes"):
        code, message = reload(listening.broker, {key: value})
        assert code != 200 and problem in message


def test_another_listener_does_not_reveal_the_reset_token(start):
    """RFC 9000 section 21.11."""
    port = free_port()
    other = {key.replace("default", "other"): value for key, value in transports.settings("quic", port).items()}
    connection_id = Listening(start, other).client("car").socket.connection.quic._peer_cid
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(DEADLINE)
        udp.sendto(b"\x40" + connection_id.cid + bytes(60), (HOST, port))
        assert len(connection_id.stateless_reset_token) == 16
        assert udp.recv(100)[-16:] != connection_id.stateless_reset_token
