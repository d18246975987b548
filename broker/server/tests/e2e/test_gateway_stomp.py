"""The STOMP gateway, with stomp.py and with raw frames."""

import contextlib
import queue
import socket
import ssl

import pytest
import stomp

import transports
from broker import HOST, free_port, until
from raw import DEADLINE, Timeout
from test_cluster import form

pytestmark = [pytest.mark.skein, pytest.mark.transports]

LISTENER = "gateway.stomp.listeners.tcp.default"
CONNECT = b"CONNECT\naccept-version:1.2\n\n\0"


def serve(start, settings=None):
    """A broker with two shards, and the port of its STOMP listener."""
    port = free_port()
    return start({"node.shards": 2, f"{LISTENER}.bind": f"{HOST}:{port}"} | (settings or {})), port


class Inbox(stomp.ConnectionListener):
    """The MESSAGE, RECEIPT and ERROR frames of a stomp.py connection."""

    def __init__(self):
        self.frames = queue.Queue()
        self.on_message = self.on_receipt = self.on_error = self.frames.put

    def expect(self, command):
        frame = self.frames.get(timeout=DEADLINE)
        assert frame.cmd == command, (frame.cmd, frame.headers)
        return frame


@contextlib.contextmanager
def connected(connection, **arguments):
    inbox = Inbox()
    connection.set_listener("inbox", inbox)
    connection.connect(wait=True, **arguments)
    yield inbox
    connection.disconnect(receipt="bye")
    # Its reader must not outlive the socket, whose descriptor the next connection gets.
    connection.transport.io_thread.join(DEADLINE)


class Raw:
    """A socket that sends bytes and reads frames as text."""

    def __init__(self, port, first=CONNECT):
        self.socket = socket.create_connection((HOST, port), DEADLINE)
        self.socket.sendall(first)
        self.file = self.socket.makefile("rb")

    def frame(self):
        """The next frame without heart-beats before it; empty at the end of the stream."""
        return b"".join(iter(lambda: self.file.read(1) or b"\0", b"\0")).decode().lstrip("\n")

    def ask(self, frame):
        self.socket.sendall(frame)
        return self.frame()


def login(port, name, password):
    """The answer to a CONNECT."""
    return Raw(port, f"CONNECT\nlogin:{name}\npasscode:{password}\n\n\0".encode()).frame()


def exchange(connection, mqtt, **arguments):
    """A message each way, with wildcards, headers and a NUL in the body."""
    mqtt.subscribe("up/#")
    with connected(connection, **arguments) as inbox:
        connection.subscribe("down/+", id="s", receipt="1")
        inbox.expect("RECEIPT")
        connection.send("up/a", b"x\0y", content_type="a/b", headers={"unit": "K"})
        message = mqtt.message()
        assert (message.topic, message.payload, message.qos) == ("up/a", b"x\0y", 0)
        assert (message.get("content_type"), message.all("user")) == ("a/b", [("unit", "K")])
        mqtt.publish("down/b", b"p\0q" * 20_000, props={"user": ("k", "v")})
        frame = inbox.expect("MESSAGE")
        assert frame.body == "p\0q" * 20_000
        assert {"destination": "down/b", "subscription": "s", "k": "v"}.items() <= frame.headers.items()
        assert "ack" not in frame.headers


@pytest.mark.core_case("StompConnection12")
@pytest.mark.parametrize("kind", [stomp.Connection10, stomp.Connection11, stomp.Connection12])
def test_each_version_exchanges_messages_with_mqtt(start, kind):
    broker, port = serve(start)
    exchange(kind([(HOST, port)]), broker.client("m"))


@pytest.mark.parametrize("kind", transports.OVER_TCP)
def test_each_transport_is_handed_over_to_the_home_shard(start, kind):
    port = free_port()
    keys = {f"gateway.stomp.{key}": value for key, value in transports.settings(kind, port).items()}
    broker = start({"node.shards": 2} | keys)
    for number in range(6):
        address = [("localhost", port)]
        if kind in ("ws", "wss"):
            connection = stomp.WSConnection(address, ws_path="/stomp")
        else:
            connection = stomp.Connection12(address)
        if kind in ("ssl", "wss"):
            authority = str(transports.certificates() / "ca.pem")
            connection.set_ssl(address, ca_certs=authority, ssl_version=ssl.PROTOCOL_TLS_CLIENT)
        with broker.client("m") as mqtt:
            exchange(connection, mqtt, headers={"client-id": f"c{number}"})


def test_unacknowledged_messages_hold_back_the_next_ones(start):
    broker, port = serve(start, {"mqtt.max_inflight": 2})
    connection, mqtt = stomp.Connection12([(HOST, port)]), broker.client("m")
    with connected(connection) as inbox:
        connection.subscribe("t", id="s", ack="client", receipt="1")
        inbox.expect("RECEIPT")
        for number in range(5):
            mqtt.publish("t", str(number), qos=1)
        for answer, expected in [(connection.ack, ["0", "1"]), (connection.nack, ["2", "3"])]:
            frames = [inbox.expect("MESSAGE") for _ in expected]
            assert [frame.body for frame in frames] == expected
            connection.begin(receipt="nothing came between")
            inbox.expect("RECEIPT")
            answer(frames[1].headers["ack"])
        assert inbox.expect("MESSAGE").body == "4"


def test_a_transaction_is_published_at_commit_only(start):
    broker, port = serve(start)
    connection, mqtt = stomp.Connection12([(HOST, port)]), broker.client("m")
    mqtt.subscribe("t")
    with connected(connection) as inbox:
        for name in ("kept", "dropped"):
            connection.begin(name)
            connection.send("t", name, transaction=name)
        connection.abort("dropped")
        connection.send("t", "outside")
        connection.commit("kept", receipt="c")
        assert inbox.expect("RECEIPT").headers["receipt-id"] == "c"
        assert mqtt.payloads(2) == [b"outside", b"kept"]
        connection.commit("dropped", receipt="d")
        assert inbox.expect("ERROR").headers["receipt-id"] == "d"
        mqtt.quiet()


def test_pipelined_frames_all_count_and_are_confirmed_in_order(start):
    broker, port = serve(start, {"gateway.stomp.mountpoint": "site/"})
    mqtt, count = broker.client("m"), 900
    mqtt.subscribe("site//queue/a")
    sends = "".join(f"SEND\ndestination:/queue/a\nreceipt:{n}\n\n{n}\0\n" for n in range(count))
    raw = Raw(port, f"STOMP\nclient-id:p\n\n\0{sends}DISCONNECT\nreceipt:{count}\n\n\0".encode())
    raw.socket.shutdown(socket.SHUT_WR)
    assert raw.frame().startswith("CONNECTED\nversion:1.0\n")
    assert list(iter(raw.frame, "")) == [f"RECEIPT\nreceipt-id:{n}\n\n" for n in range(count + 1)]
    assert mqtt.payloads(count) == [str(n).encode() for n in range(count)]


def test_a_subscriber_gets_more_than_the_high_watermark(start):
    broker, port = serve(start, {f"{LISTENER}.tcp_options.high_watermark": "16KB"})
    raw, mqtt = Raw(port), broker.client("m")
    raw.frame()
    assert raw.ask(b"SUBSCRIBE\nid:1\ndestination:t\nreceipt:r\n\n\0").startswith("RECEIPT")
    mqtt.publish_many([("t", f"{n:0200}") for n in range(500)])
    assert [int(raw.frame()[-200:]) for _ in range(500)] == list(range(500))


def test_heart_beats_are_sent_and_a_silent_client_is_disconnected(start):
    _, port = serve(start)
    raw = Raw(port, b"CONNECT\naccept-version:1.1,1.2\nheart-beat:2000,200\n\n\0")
    assert raw.frame().startswith("CONNECTED\nversion:1.2\nheart-beat:200,2000\n")
    assert raw.file.read(2) == b"\n\n"
    assert "KeepAliveTimeout" in raw.frame()
    assert raw.frame() == ""


def test_bad_input_gets_an_error_and_ends_only_that_connection(start):
    broker, port = serve(start, {"gateway.stomp.frame.max_body_length": 8})
    other = Raw(port)
    other.frame()
    for frames, cause in [
        (b"SEND\ndestination:t\n\n\0", "Expected CONNECT"),
        (b"CONNECT\naccept-version:2.0\n\n\0", "version:1.0,1.1,1.2"),
        (b"CONNECT\nheart-beat:soon\n\n\0", "heart-beat"),
        (CONNECT + b"SEND\n\n\0", "no destination header"),
        (CONNECT + CONNECT, "Unexpected CONNECT"),
        (CONNECT + b"SEND\ndestination:t\n\n123456789", "longer than 8 bytes"),
        (CONNECT + b"SEND\n" + b"a:b\n" * 11, "more than 10 headers"),
        (b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0", "unknown command"),
    ]:
        last = list(iter(Raw(port, frames).frame, ""))[-1]
        assert last.startswith("ERROR\n"), frames
        assert cause in last
    assert "Invalid destination" in other.ask(b"SEND\ndestination:a/#\n\n\0")
    assert other.ask(b"SEND\ndestination:t\nreceipt:r\n\n\0").startswith("RECEIPT")
    broker.terminate()
    assert "ServerShuttingDown" in other.frame()


def test_control_characters_cost_only_their_header_or_their_frame(start):
    broker, port = serve(start)
    raw, mqtt = Raw(port), broker.client("m")
    raw.frame()
    mqtt.subscribe("t")
    headers = b"note:a\\nb\ntab:a\tb\na\tb:name\ncontent-type:a\tb\nunit:K"
    assert raw.ask(b"SEND\ndestination:t\nreceipt:r\n" + headers + b"\n\nx\0").startswith("RECEIPT")
    assert mqtt.message().all("user") == [("unit", "K")]
    for command in (b"SEND", b"SUBSCRIBE"):
        assert raw.ask(command + b"\ndestination:a\tb\nreceipt:r\n\n\0").startswith("ERROR\nreceipt-id:r\n")
        assert raw.ask(command + b"\ndestination:u\nreceipt:r\n\n\0").startswith("RECEIPT")


def test_a_gateway_has_its_own_authenticators_and_shares_the_acl(start, tmp_path):
    (tmp_path / "acl").write_text("allow all publish,subscribe ok/#\n")
    checks = [{"is_match": "username == 'ada'", "result": "allow"}]
    settings = {
        "gateway.stomp.authentication": {"mechanism": "cinfo", "checks": checks},
        "authorization.sources": [{"type": "file", "path": str(tmp_path / "acl")}],
        "authorization.no_match": "deny",
    }
    broker, port = serve(start, settings)
    broker.expect_log("denied|refused")
    broker.client("anonymous")
    broker.client("named", user="bob", password="x")
    assert "Login failed" in Raw(port).frame()
    assert "Login failed" in login(port, "bob", "x")
    raw = Raw(port, b"CONNECT\nlogin:ada\n\n\0")
    assert raw.frame().startswith("CONNECTED")
    for command in (b"SEND", b"SUBSCRIBE"):
        assert "NotAuthorized" in raw.ask(command + b"\ndestination:secret\nreceipt:r\n\n\0")
        assert raw.ask(command + b"\ndestination:ok/1\nreceipt:r\n\n\0").startswith("RECEIPT")


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_messages_cross_a_cluster(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    port = free_port()
    nodes[1].ask("PUT", "/api/v5/configs?node=n1", {f"{LISTENER}.bind": f"{HOST}:{port}"})
    connection, mqtt = stomp.Connection12([(HOST, port)]), nodes[0].client("m")
    with connected(connection) as inbox:
        connection.subscribe("down", id="s")
        until(lambda: mqtt.publish("down", "d") or not inbox.frames.empty(), "a message arrives")
        assert inbox.expect("MESSAGE").body == "d"
        mqtt.subscribe("up")

        def arrives():
            connection.send("up", "u")
            with contextlib.suppress(Timeout):
                return mqtt.message(0.1)

        assert until(arrives, "a message arrives").payload == b"u"
