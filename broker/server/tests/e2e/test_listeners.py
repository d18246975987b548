"""Listeners: who may connect, Unix sockets, and changes while the broker runs."""

import json
import os
import signal
import socket
import stat
import subprocess
import threading
import time
import urllib.error

import pytest

import transports
import wire
from broker import HOST, free_port, until
from raw import DEADLINE, Closed, RawClient
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.transports]
MORE = "listeners.tcp.more"


def reload(broker, settings=None):
    """Writes other settings, has the broker read them, and returns what it says: code and text."""
    broker.settings |= settings or {}
    broker.config_file()
    try:
        return 200, broker.ask("PUT", "/config/reload", "", timeout=30).strip()
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)["message"]


def listeners(broker) -> dict:
    """The open listeners by name."""
    return {one["name"]: one for one in json.loads(broker.get("/status?format=json"))["listeners"]}


def denials(broker) -> list:
    """Whom the broker tells of that may not connect, from where, through which listener, and why."""
    page = api(broker, "GET", "/audit?kind=denial")[1]["data"]
    return [(row["clientid"], row["ip_address"], row["listener"], row["reason_code"]) for row in page if row["action"] == "connect"]


def dial(port, source=HOST) -> socket.socket:
    return socket.create_connection((HOST, port), DEADLINE, source_address=(source, 0))


def is_refused(port) -> bool:
    try:
        dial(port).close()
    except ConnectionRefusedError:
        return True
    return False


def ends(stream) -> bool:
    """Whether the broker closes the connection without a byte."""
    try:
        return stream.recv(1) == b""
    except ConnectionResetError:
        return True


def client_of(broker, port, client_id="", version=wire.V5) -> RawClient:
    client = RawClient((HOST, port), version)
    broker.clients.append(client)
    client.connect(client_id)
    return client


class Unix(RawClient):
    """A client on a Unix socket."""

    def __init__(self, path, version=wire.V5):
        self.version, self.buffer, self.last_id, self.receiving = version, bytearray(), 0, set()
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.socket.settimeout(DEADLINE)
        self.socket.connect(str(path))


@pytest.mark.parametrize("kind", transports.OVER_TCP)
def test_the_first_rule_on_an_address_decides_before_a_byte_is_read(start, kind):
    port = free_port()
    path = f"listeners.{kind}.default"
    rules = ["deny 127.0.0.2", "allow 127.0.0.0/30", "deny all"]
    broker = start(transports.settings(kind, port) | {f"{path}.access_rules": rules} | ({"listeners.tcp.other.bind": f"{HOST}:{free_port()}"} if kind == "tcp" else {}))
    for source in ("127.0.0.2", "127.0.0.9"):
        # Nothing is sent: TLS does not begin, and no HTTP request is awaited.
        assert ends(dial(port, source))
    assert broker.counter("client.denied") == 2
    client = RawClient((HOST, port), kind=kind)
    client.connect("let in")
    client.disconnect()


@pytest.mark.parametrize("kind", ["tcp", "ssl"])
def test_rules_apply_to_the_address_that_a_proxy_tells(start, kind):
    port, path = free_port(), f"listeners.{kind}.proxied"
    keys = {key.replace("default", "proxied"): value for key, value in transports.settings(kind, port).items()}
    rules = {f"{path}.access_rules": ["allow 203.0.113.0/24", "deny all"], "authentication_settings.allow_anonymous": True}
    broker = start(keys | rules | {f"{path}.proxy_protocol": True, f"{path}.trusted_proxies": [HOST]})
    refused = dial(port)
    refused.sendall(b"PROXY TCP4 198.51.100.1 127.0.0.1 4000 1883\r\n")
    assert ends(refused)
    assert broker.counter("client.denied") == 1
    allowed = dial(port)
    allowed.sendall(b"PROXY TCP4 203.0.113.7 127.0.0.1 4000 1883\r\n")
    stream = transports.wrap(kind, allowed)
    stream.sendall(wire.connect(wire.V311, "behind"))
    assert stream.recv(4) == b"\x20\x02\x00\x00"
    assert ends(dial(port, "127.0.0.9"))


@pytest.mark.config({"listeners.tcp.default.mqtt_versions": ["5.0"], f"{MORE}.mqtt_versions": "3.1, 3.1.1"})
def test_a_version_that_is_not_spoken_is_refused(idle):
    port = free_port()
    idle.settings[f"{MORE}.bind"] = f"{HOST}:{port}"
    idle.start()
    for version in (wire.V31, wire.V311):
        client = idle.dial(version)
        client.connect("old", code=1)
        client.expect_closed()
        client_of(idle, port, "old", version)
    modern = RawClient((HOST, port), wire.V5)
    modern.connect("new", code=0x84)
    modern.expect_closed()
    idle.client("new")
    idle.stop()


@pytest.mark.config({"node.shards": 2, "listeners.tcp.default.max_connections": 7})
def test_the_limit_on_connections_is_exact(broker):
    clients = [broker.client(f"client-{number}") for number in range(7)]
    for _ in range(20):
        assert ends(dial(broker.port))
    assert listeners(broker)["tcp:default"]["connections"] == 7
    clients[0].disconnect()
    until(lambda: listeners(broker)["tcp:default"]["connections"] == 6, "the client is gone")
    broker.client("eighth")
    until(lambda: denials(broker) == [("", HOST, "tcp:default", 0x97)], "the first is told of at once, and the others later")


@pytest.mark.timing
@pytest.mark.config({"node.shards": 2, "listeners.tcp.default.max_conn_rate": "2/s", "listeners.tcp.default.max_conn_burst": 5})
def test_the_rate_of_connections_is_kept(broker):
    begun, let_in = time.monotonic(), 0
    while time.monotonic() - begun < 2:
        stream = dial(broker.port)
        try:
            stream.sendall(wire.connect(wire.V311, f"client-{let_in}"))
            let_in += stream.recv(4) == b"\x20\x02\0\0"
        except ConnectionError:
            pass
        stream.close()
    # Five at once, then two a second; the readiness probe may have been one of them.
    assert 7 <= let_in <= 10
    assert broker.counter("client.refused") > 0


@pytest.mark.config({"node.shards": 2, "listeners.tcp.default.max_conn_rate_per_client": "3/1m"})
def test_a_client_that_reconnects_in_a_loop_has_to_wait(broker):
    for _ in range(3):
        broker.client("loop").disconnect()
    for version, code in ((wire.V5, 0x9F), (wire.V311, 3)):
        refused = broker.dial(version)
        refused.connect("loop", code=code)
        refused.expect_closed()
    broker.client("other").quiet()
    elsewhere = dial(broker.port, "127.0.0.2")
    elsewhere.sendall(wire.connect(wire.V311, "loop"))
    assert elsewhere.recv(4) == b"\x20\x02\0\0"
    assert broker.counter("client.rate.refused") == 2
    until(lambda: denials(broker) == [("loop", HOST, "tcp:default", 0x9F)], "it is told of")


def test_a_zone_has_limits_of_its_own(idle):
    port = free_port()
    idle.settings |= {f"{MORE}.bind": f"{HOST}:{port}", f"{MORE}.zone": "small", "zones.small.mqtt.max_packet_size": "1KB", "mqtt.max_inflight": 9}
    idle.settings["zones.small.limits.max_connections"] = 1
    idle.start()
    small, usual = client_of(idle, port, "small"), idle.client("usual")
    RawClient((HOST, port)).connect("another", code=0x97)
    assert (small.connack.get("maximum_packet_size"), usual.connack.get("maximum_packet_size")) == (1024, 1 << 20)
    usual.publish("a", b"x" * 2000, qos=1)
    small.send(wire.publish("a", b"x" * 2000))
    small.expect_disconnect(0x95)
    idle.stop()


def test_mosquitto_s_client_on_a_unix_socket(start, tmp_path):
    path = tmp_path / "mqtt.sock"
    keys = {"listeners.tcp.local.bind": str(path), "listeners.tcp.local.unix_options.mode": "0600", "listeners.tcp.local.peer_uid_as_username": True}
    broker = start(keys | {"node.shards": 2})
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    watcher = broker.client("watcher")
    watcher.subscribe(("$SYS/brokers/+/clients/local/connected", 0))
    for qos in ("0", "1", "2"):
        watcher.subscribe((f"unix/{qos}", 2))
        subprocess.run(["mosquitto_pub", "--unix", path, "-i", "local", "-t", f"unix/{qos}", "-q", qos, "-m", "hi"], check=True, timeout=30)
        # The event and the message may come by different shards.
        said = {message.topic.partition("/")[0]: message.payload for message in (watcher.message(), watcher.message())}
        event = json.loads(said["$SYS"])
        assert (event["username"], event["ipaddress"]) == (str(os.getuid()), HOST)
        assert said["unix"] == b"hi"
    clients = [Unix(path) for _ in range(40)]
    for number, client in enumerate(clients):
        client.connect(f"unix-{number}")
        client.subscribe(("all", 1))
    watcher.publish("all", b"x" * 300_000, qos=1)
    assert all(len(client.message().payload) == 300_000 for client in clients)
    assert listeners(broker)["tcp:local"]["connections"] == 40
    assert broker.terminate() == 0
    assert not path.exists()


def test_the_file_of_a_killed_broker_is_replaced_and_nothing_else(start, idle, tmp_path):
    path = tmp_path / "mqtt.sock"
    keys = {"listeners.tcp.local.bind": str(path)}
    idle.settings |= keys
    idle.start()
    idle.process.kill()
    idle.process.wait()
    assert path.is_socket()
    broker = start(keys)
    Unix(path).connect("found")
    assert reload(broker, {f"{MORE}.bind": str(tmp_path / "new.sock")})[0] == 200
    file = tmp_path / "file"
    file.write_text("mine")
    broker.expect_log("can't be applied")
    code, text = reload(broker, {f"{MORE}.bind": str(file)})
    assert (code, text) == (409, f"listener tcp:more: listen on {file}: the path exists and is not a socket")
    assert file.read_text() == "mine"


class Load:
    """Messages with QoS 1 over the listener that is left alone; every one must arrive, in order, on the same connections."""

    def __init__(self, broker):
        self.publisher, self.subscriber = broker.client("publisher"), broker.client("subscriber")
        self.subscriber.subscribe(("load", 1))
        self.sent, self.received, self.over, self.failure = 0, 0, False, None
        self.threads = [threading.Thread(target=self.guard, args=[work]) for work in (self.publish, self.receive)]
        for thread in self.threads:
            thread.start()

    def guard(self, work):
        try:
            work()
        except Exception as error:
            self.failure = error

    def publish(self):
        while not self.over:
            # Fewer than the broker keeps for a subscriber that is slow.
            if self.sent - self.received >= 500:
                time.sleep(0.001)
                continue
            self.publisher.publish("load", str(self.sent).encode(), qos=1)
            self.sent += 1
        self.publisher.publish("load", b"end", qos=1)

    def receive(self):
        while (payload := self.subscriber.message().payload) != b"end":
            assert payload == str(self.received).encode()
            self.received += 1

    def finish(self):
        self.over = True
        for thread in self.threads:
            thread.join(30)
        assert not self.failure, self.failure
        assert self.received == self.sent > 0


@pytest.mark.config({"node.shards": 2})
def test_listeners_come_change_and_go_while_others_lose_nothing(broker):
    load = Load(broker)
    first, second = free_port(), free_port()
    for _ in range(5):
        assert reload(broker, {f"{MORE}.bind": f"{HOST}:{first}"}) == (200, "changed: tcp:more")
        stays = client_of(broker, first, "stays")
        # Elsewhere, while its client stays.
        assert reload(broker, {f"{MORE}.bind": f"{HOST}:{second}"})[0] == 200
        assert is_refused(first)
        moved = client_of(broker, second, "moved")
        stays.quiet()
        # Limits change in place, and count who is there.
        assert reload(broker, {f"{MORE}.max_connections": 2})[0] == 200
        assert ends(dial(second))
        assert reload(broker, {f"{MORE}.enable": False}) == (200, "changed: tcp:more")
        assert is_refused(second)
        stays.quiet()
        moved.quiet()
        for client in (stays, moved):
            client.disconnect()
        for key in [key for key in broker.settings if key.startswith(MORE)]:
            del broker.settings[key]
        assert reload(broker) == (200, "changed: tcp:more")
        assert set(listeners(broker)) == {"tcp:default"}
    load.finish()


@pytest.mark.config({"node.shards": 2})
def test_clients_of_a_stopped_listener_are_told_to_go_if_it_says_so(broker):
    port = free_port()
    reload(broker, {f"{MORE}.bind": f"{HOST}:{port}", f"{MORE}.when_stopped": "disconnect"})
    clients = [client_of(broker, port, f"client-{number}") for number in range(50)]
    other = broker.client("other")
    assert reload(broker, {f"{MORE}.enable": False})[0] == 200
    for client in clients:
        client.expect_disconnect(0x98)
    other.quiet()


def test_a_change_that_cannot_be_is_refused_whole(broker):
    stays = broker.client("stays")
    free, other = free_port(), free_port()
    broker.expect_log("can't be applied")
    with socket.socket() as taken:
        taken.bind((HOST, 0))
        taken.listen()
        port = taken.getsockname()[1]
        keys = {"listeners.tcp.a.bind": f"{HOST}:{free}", "listeners.tcp.b.bind": f"{HOST}:{port}", "listeners.tcp.default.bind": f"{HOST}:{other}"}
        code, text = reload(broker, keys)
        assert (code, text) == (409, f"listener tcp:b: listen on {HOST}:{port}: Address already in use (os error 98)")
    assert is_refused(free) and is_refused(other)
    stays.quiet()
    broker.client("new").quiet()
    # The same configuration can be applied once the port is free.
    assert reload(broker)[0] == 200
    assert set(listeners(broker)) == {"tcp:a", "tcp:b", "tcp:default"}
    assert is_refused(broker.port)
    client_of(broker, other).quiet()
    stays.quiet()


def test_a_mistake_in_the_file_changes_nothing(broker):
    broker.expect_log("can't be applied")
    code, text = reload(broker, {f"{MORE}.bnid": "x"})
    assert code == 409 and "bnid" in text and "bind" in text
    del broker.settings[f"{MORE}.bnid"]
    assert reload(broker, {"api.max_request_size": "2MB"}) == (200, "configuration accepted, listeners unchanged; takes effect at the next start: api.max_request_size")


def test_a_listener_on_loopback_is_opened_to_the_network(broker):
    stays = broker.client("stays")
    broker.expect_log("open to the network")
    assert reload(broker, {"listeners.tcp.default.bind": f"0.0.0.0:{broker.port}"})[0] == 200
    stays.quiet()
    with socket.create_connection(("127.0.0.7", broker.port), DEADLINE) as elsewhere:
        elsewhere.sendall(wire.connect(wire.V311, "elsewhere"))
        assert elsewhere.recv(4) == b"\x20\x02\x00\x00"


def test_sighup_reads_the_configuration_too(broker):
    port = free_port()
    broker.settings[f"{MORE}.bind"] = f"{HOST}:{port}"
    broker.config_file()
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: not is_refused(port), "the listener is open")
    client_of(broker, port).quiet()


@pytest.mark.parametrize("kind", ["ssl", "wss"])
def test_a_listener_for_tls_comes_and_changes(start, kind):
    broker = start()
    port, path = free_port(), f"listeners.{kind}.default"
    assert reload(broker, transports.settings(kind, port)) == (200, f"changed: {kind}:default")
    stays = RawClient((HOST, port), kind=kind)
    stays.connect("stays")
    assert reload(broker, {f"{path}.ssl_options.versions": ["tlsv1.3"]})[0] == 200
    old = transports.tls()
    old.maximum_version = transports.ssl.TLSVersion.TLSv1_2
    with pytest.raises(OSError):
        RawClient((HOST, port), kind=kind, context=old)
    RawClient((HOST, port), kind=kind).connect("new")
    stays.quiet()
    broker.expect_log("can't be applied")
    code, text = reload(broker, {f"{path}.ssl_options.certfile": "/nowhere.pem"})
    assert code == 409 and f"{path}.ssl_options" in text
    RawClient((HOST, port), kind=kind).connect("newer")
