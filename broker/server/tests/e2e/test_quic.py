"""MQTT over QUIC, with aioquic on the client's side."""

import json
import random
import shutil
import socket
import subprocess
import time

import pytest

import quic
import transports
import wire
from broker import HOST, free_port, until
from seeds import SEED
from raw import Closed, RawClient
from test_listeners import reload

pytestmark = [pytest.mark.skein, pytest.mark.transports]

PATH = "listeners.quic.default"
DONE, STREAM_LOST, OVERLOADED, STREAM_FAULT, DENIED = range(5)


class Listening:
    """A broker with a QUIC listener."""

    def __init__(self, start, more=None, shards=1):
        self.port = free_port()
        self.broker = start({"node.shards": shards} | transports.settings("quic", self.port) | (more or {}))

    @classmethod
    def on(cls, broker, port):
        """The same where a listener is open already."""
        listening = cls.__new__(cls)
        listening.broker, listening.port = broker, port
        return listening

    @property
    def address(self):
        return HOST, self.port

    def dial(self, version=wire.V5, settings=None) -> RawClient:
        client = RawClient(self.address, version, kind="quic", context=settings)
        self.broker.clients.append(client)
        return client

    def client(self, client_id="", version=wire.V5, settings=None, **arguments) -> RawClient:
        client = self.dial(version, settings)
        client.connect(client_id, **arguments)
        return client


@pytest.fixture(params=[1, 3], ids=["one_shard", "three_shards"])
def listening(request, start):
    return Listening(start, {"mqtt.max_packet_size": "4MB"}, shards=request.param)


@pytest.mark.core_case("three_shards-v5")
def test_all_qualities_of_service_both_ways(listening, version):
    clients = [listening.client(f"client-{number}", version) for number in range(6)]
    for number, client in enumerate(clients):
        client.subscribe((f"to/{number}", 2))
    for number, sender in enumerate(clients):
        for qos in (0, 1, 2):
            receiver = clients[(number + 1) % len(clients)]
            sender.publish(f"to/{(number + 1) % len(clients)}", f"{qos}", qos)
            packet = receiver.message()
            assert (packet.payload, packet.qos) == (f"{qos}".encode(), qos)
    for client in clients:
        client.quiet()


@pytest.mark.parametrize("size", [1, 1200, 65_536, 3_000_000])
def test_large_messages_pass(listening, size):
    subscriber, publisher = listening.client("subscriber"), listening.client("publisher")
    subscriber.subscribe(("big", 1))
    payload = random.randbytes(size)
    for _ in range(3):
        publisher.publish("big", payload, qos=1)
        assert subscriber.message(60).payload == payload


def test_goodbye_ends_the_connection_with_code_0(listening):
    client = listening.client("polite", will=wire.Will("will", b"!"))
    observer = listening.client("observer")
    observer.subscribe(("#", 0))
    client.send(wire.disconnect())
    assert client.socket.connection.close_code() == DONE
    observer.quiet()


def test_what_is_said_right_before_leaving_counts(listening):
    """A client that publishes, says goodbye and closes in one breath, before it has heard anything."""
    observer = listening.client("observer")
    observer.subscribe(("#", 0))
    for number in range(10):
        client = listening.dial()
        will = wire.Will("will", b"!")
        data = wire.connect(client_id=f"brief-{number}", will=will) + wire.publish("brief", f"{number}") + wire.disconnect()
        sender = client.socket.connection.quic._streams[client.socket.number].sender
        client.send(data)
        # Closing discards what the connection's thread has not sent yet.
        until(lambda: sender.highest_offset == len(data), "the packets are sent")
        time.sleep(0.05)
        client.socket.connection.close()
        assert observer.message().payload == f"{number}".encode()
    observer.quiet()


def test_a_lost_client_has_its_will_published(listening):
    observer = listening.client("observer")
    observer.subscribe(("will", 0))
    for leave in ("close", "reset"):
        client = listening.client(leave, will=wire.Will("will", leave.encode()))
        if leave == "close":
            client.socket.connection.close()
        else:
            client.socket.reset()
            assert client.socket.connection.close_code() == STREAM_LOST
        assert observer.message().payload == leave.encode()


def test_another_port_is_the_same_connection(listening):
    observer = listening.client("observer")
    observer.subscribe(("$SYS/brokers/+/clients/+/moved", 0))
    clients = [listening.client(f"mover-{number}") for number in range(5)]
    for number, client in enumerate(clients):
        client.subscribe((f"to/{number}", 1))
    for round in range(3):
        for number, client in enumerate(clients):
            port = client.socket.connection.rebind()
            client.publish(f"to/{number}", f"{round}", qos=0)
            assert client.message().payload == f"{round}".encode()
            moved = json.loads(observer.message().payload)
            assert (moved["clientid"], moved["ipaddress"], moved["port"]) == (f"mover-{number}", HOST, port)
    assert listening.broker.counter("client.moved") == 15


@pytest.mark.variant
def test_a_client_moves_in_the_middle_of_a_large_message(listening):
    client = listening.client("mover")
    client.subscribe(("big", 1))
    payload = random.randbytes(2_000_000)
    client.send(wire.publish("big", payload, 1, 77))
    for _ in range(4):
        time.sleep(0.02)
        client.socket.connection.rebind()
    # If all was sent before the last move, only this tells the broker where the client is.
    client.send(wire.PING)
    packets = [client.recv(60) for _ in range(3)]
    assert {packet.kind for packet in packets} == {wire.PUBACK, wire.PUBLISH, wire.PINGRESP}
    assert [packet.payload for packet in packets if packet.kind == wire.PUBLISH] == [payload]


@pytest.mark.variant
def test_a_client_that_does_not_read_holds_back_nobody_else(start):
    more = {"listeners.quic.default.tcp_options.high_watermark": "64KB", "mqtt.max_mqueue_len": 100_000}
    listening = Listening(start, more)
    settings = quic.configuration(max_stream_data=20_000)
    slow, publisher, quick = listening.dial(settings=settings), listening.client("publisher"), listening.client("quick")
    slow.connect("slow")
    slow.subscribe(("t", 1))
    quick.subscribe(("t", 1))
    slow.socket.connection.hold(0)
    payload = random.randbytes(10_000)
    for number in range(100):
        publisher.publish("t", payload, qos=1)
        assert quick.message().payload == payload
    slow.socket.connection.go_on()
    assert slow.payloads(100, 60) == [payload] * 100


def test_a_held_client_is_held_by_its_window(start):
    """What a client may not publish yet is not read: the stream's window fills, and nothing is lost."""
    listening = Listening(start, {f"{PATH}.messages_rate": "50/s", f"{PATH}.messages_burst": 1, f"{PATH}.quic_options.stream_window": "4KB"})
    client = listening.client("eager")
    client.subscribe(("t", 0))
    begun = time.monotonic()
    client.send(b"".join(wire.publish("t", f"{number}".zfill(1000)) for number in range(60)))
    assert [int(payload) for payload in client.payloads(60, 30)] == list(range(60))
    assert time.monotonic() - begun > 0.9


def test_client_certificates_are_names(start):
    verify = {"ssl_options.verify": "verify_peer", "ssl_options.cacertfile": str(transports.certificates() / "ca.pem"), "peer_cert_as_clientid": "cn", "mountpoint": "of/${clientid}/"}
    listening = Listening(start, {f"{PATH}.{key}": value for key, value in verify.items()}, shards=2)
    observer = listening.broker.client("observer")
    observer.subscribe(("of/#", 0))
    device = listening.client("", settings=quic.configuration("client"))
    assert device.connack.get("assigned_client_id") == "device-1"
    device.publish("state", b"on")
    assert observer.message().topic == "of/device-1/state"
    with pytest.raises((ConnectionError, Closed)):
        stranger = listening.dial()
        stranger.connect("stranger")


def test_more_than_the_limit_are_refused(start):
    listening = Listening(start, {f"{PATH}.max_connections": 3})
    clients = [listening.client(f"client-{number}") for number in range(3)]
    assert quic.Connection(listening.address, wait=False).is_refused()
    clients.pop().disconnect()
    until(lambda: listening.broker.counter("connections.count") == 2, "the place is free")
    for client in clients:
        client.quiet()


def test_rules_on_addresses_hold_before_the_handshake_and_after_a_move(start):
    listening = Listening(start, {f"{PATH}.access_rules": ["deny 127.0.0.2", "allow 127.0.0.0/30", "deny all"]})
    for source in ("127.0.0.2", "127.0.0.9"):
        assert quic.Connection(listening.address, wait=False, source=source).is_refused()
    client = listening.client("mover")
    # Each packet of a hello counts. All were read before this client's.
    denied = listening.broker.counter("client.denied")
    assert denied >= 2
    client.socket.connection.rebind("127.0.0.3")
    client.quiet()
    client.socket.connection.rebind("127.0.0.9")
    client.send(wire.PING)
    assert client.socket.connection.close_code() == DENIED
    assert listening.broker.counter("client.denied") == denied + 1


def test_a_listener_comes_and_goes_and_moves_while_its_clients_stay(start):
    broker = start({"node.shards": 3})
    before, after = (Listening.on(broker, free_port()) for _ in range(2))
    clients = []

    def change(**keys):
        code, text = reload(broker, {f"{PATH}.{key}": value for key, value in keys.items()})
        assert (code, text.partition("; applies only to new connections")[0]) == (200, "changed: quic:default")

    def all_work(where, refusing=()):
        if where:
            clients.append(where.client(f"client-{len(clients)}"))
            clients[-1].subscribe((f"to/{len(clients) - 1}", 1))
        for listening in refusing:
            connection = quic.Connection(listening.address, wait=False)
            assert connection.is_refused()
        for number, client in enumerate(clients):
            clients[number - 1].publish(f"to/{number}", b"hi")
            assert client.message().payload == b"hi"

    assert reload(broker, transports.settings("quic", before.port)) == (200, "changed: quic:default")
    for _ in range(6):
        all_work(before)
    change(enable=False)
    all_work(None, refusing=[before])
    change(enable=True)
    all_work(before)
    change(bind=f"{HOST}:{after.port}")
    all_work(after, refusing=[before])
    change(bind=f"{HOST}:{before.port}", max_connections=9)
    all_work(before, refusing=[before, after])
    other = {key.replace("default", "other"): value for key, value in transports.settings("quic", after.port).items()}
    code, text = reload(broker, other)
    assert code == 409 and "quic:other" in text, "a client is still there"
    broker.expect_log("can't be applied")
    broker.settings = {key: value for key, value in broker.settings.items() if key not in other}
    change(enable=False, when_stopped="disconnect")
    for client in clients:
        client.expect_disconnect(0x98)
        assert client.socket.connection.close_code() == DONE
    assert reload(broker, other) == (200, "changed: quic:other")
    clients.clear()
    all_work(after)


def test_silence_after_the_handshake_ends(start):
    listening = Listening(start, {"mqtt.idle_timeout": "3s"})
    silent = quic.Connection(listening.address)
    assert silent.close_code() == DONE
    half = listening.dial()
    half.send(wire.connect(client_id="half")[:-1])
    assert half.socket.connection.close_code() == DONE


def test_clients_of_a_killed_broker_learn_it_when_another_is_there(idle):
    """The new process knows nobody, and can say so to each in a way that only the old one could have."""
    port = free_port()
    idle.settings |= transports.settings("quic", port) | {"node.shards": 2}
    clients = []
    for _ in range(3):
        idle.start()
        clients = [quic.dial((HOST, port)) for _ in range(5)]
        for number, client in enumerate(clients):
            client.sendall(wire.connect(wire.V311, f"client-{number}"))
            assert client.recv(4) == b"\x20\x02\0\0"
        idle.process.kill()
        idle.process.wait()
        idle.start()
        for client in clients:
            client.sendall(wire.publish("t", bytes(100), version=wire.V311))
            assert client.connection.is_reset()
        assert idle.terminate() == 0


def test_idle_connections_are_kept_or_given_up(start):
    listening = Listening(start, {f"{PATH}.quic_options.idle_timeout": "4s", f"{PATH}.quic_options.keep_alive_interval": "1s"})
    client = listening.client("idle")
    time.sleep(8)
    client.quiet()
    client.socket.connection.vanish()
    until(lambda: listening.broker.counter("live_connections.count") == 0, "the client is given up")


def test_strange_datagrams_harm_nobody(listening):
    client = listening.client("bystander")
    client.subscribe(("t", 1))
    chance = random.Random(SEED + 7)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        stranger.connect(listening.address)
        hello = quic.QuicConnection(configuration=quic.configuration())
        hello.connect(listening.address, now=0)
        (initial, _), *_ = hello.datagrams_to_send(now=0)
        for number in range(3000):
            kind = number % 5
            if kind == 0:
                data = chance.randbytes(chance.randrange(1, 1400))
            elif kind == 1:
                # A hello with a bit turned.
                at = chance.randrange(len(initial))
                data = initial[:at] + bytes([initial[at] ^ 1 << chance.randrange(8)]) + initial[at + 1 :]
            elif kind == 2:
                data = initial[: chance.randrange(1, len(initial))]
            elif kind == 3:
                data = b"\x40" + chance.randbytes(30)
            else:
                # An unknown version.
                data = b"\xc0" + chance.randbytes(4) + initial[5:]
            try:
                stranger.send(data)
            except ConnectionRefusedError:
                pytest.fail("the listener is gone")
            if number % 100 == 0:
                client.publish("t", f"{number}")
                assert client.message().payload == f"{number}".encode()
    listening.client("another").quiet()


def test_half_open_handshakes_are_forgotten_and_retry_proves_the_others(start):
    listening = Listening(start, {f"{PATH}.quic_options.handshake_timeout": "3s", f"{PATH}.quic_options.retry_handshakes": 10, f"{PATH}.quic_options.max_handshakes": 20})
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as plain:
        for _ in range(100):
            hello = quic.QuicConnection(configuration=quic.configuration())
            hello.connect(listening.address, now=0)
            for data, _ in hello.datagrams_to_send(now=0):
                plain.sendto(data, listening.address)
        # Others have to prove their address first, and do.
        listening.client("honest").quiet()
    time.sleep(3.5)
    listening.client("later").quiet()


@pytest.mark.parametrize("allowed", [False, True])
def test_early_data_is_taken_if_it_is_allowed_and_only_once(start, allowed):
    listening = Listening(start, {f"{PATH}.quic_options.early_data": allowed})
    observer = listening.client("observer")
    observer.subscribe(("early", 0))
    tickets = []
    first = quic.Connection(listening.address, tickets=tickets.append)
    until(lambda: tickets, "a ticket comes")
    first.close()
    said = wire.connect(client_id="back") + wire.publish("early", b"")
    for again in range(2):
        back = quic.Connection(listening.address, quic.configuration(session_ticket=tickets[0]), first=said)
        assert back.early == (allowed and not again), "a ticket is good once"
        observer.message()
        back.close()
    observer.quiet()


def test_certificates_are_read_again(start, tmp_path):
    own = tmp_path / "own"
    shutil.copytree(transports.certificates(), own)
    listening = Listening(start, {f"{PATH}.ssl_options.{key}": str(own / name) for key, name in (("certfile", "server.pem"), ("keyfile", "server.key"))})
    before = listening.client("before")
    subprocess.run([transports.ROOT / "scripts" / "dev-certs", str(tmp_path / "new")], check=True, capture_output=True, timeout=60)
    # The broker may look while only one of the files is new.
    listening.broker.expect_log("Changed certificates can't be used")
    for name in ("server.pem", "server.key"):
        shutil.copy(tmp_path / "new" / name, own / name)
    listening.broker.process.send_signal(1)
    trusting = quic.QuicConfiguration(is_client=True, alpn_protocols=["mqtt"], server_name="localhost")
    trusting.load_verify_locations(str(tmp_path / "new" / "ca.pem"))

    def renewed():
        try:
            return listening.client("after", settings=trusting)
        except (ConnectionError, TimeoutError):
            return None

    until(renewed, "the new certificate is shown").quiet()
    before.quiet()


def test_clients_are_told_when_the_broker_stops(listening):
    clients = [listening.client(f"client-{number}") for number in range(10)]
    listening.broker.process.terminate()
    for client in clients:
        client.expect_disconnect(0x8B)
        assert client.socket.connection.close_code() == DONE
    assert listening.broker.process.wait(20) == 0
