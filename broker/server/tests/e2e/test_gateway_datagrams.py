"""What all datagram gateways share, seen through MQTT-SN: shards, bounds, the amplification limit and DTLS."""

import contextlib
import os
import random
import select
import socket
import subprocess
import threading

import pytest

import transports
from broker import HOST, free_port, until
from raw import DEADLINE
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.transports]

CONNACK, SUBACK = b"\x03\x05\x00", 0x13
KEY = "00112233445566778899aabbccddeeff"


def message(kind, body):
    return bytes([len(body) + 2, kind]) + body


def connect(client, will=False, clean=True, protocol=1):
    return message(0x04, bytes([clean << 2 | will << 3, protocol, 0, 60]) + client.encode())


def publish(short_topic, payload):
    return message(0x0C, b"\x02" + short_topic + b"\0\0" + payload)


def subscribe(short_topic):
    return message(0x12, b"\x02\0\x01" + short_topic)


def serve(start, kind="udp", listener=None, shards=2, **settings):
    port = free_port()
    own = {"bind": f"{HOST}:{port}"} | (listener or {})
    settings |= {f"listeners.{kind}.default.{key}": value for key, value in own.items()}
    return start({"node.shards": shards} | {f"gateway.mqttsn.{key}": value for key, value in settings.items()}), port


def counter(broker, name):
    return api(broker, "GET", "/gateways/mqttsn/metrics")[1][name]


class Udp:
    def __init__(self, port, host=HOST):
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.settimeout(DEADLINE)
        self.socket.bind((host, 0))
        self.socket.connect((HOST, port))
        self.send = self.socket.send

    def receive(self):
        return self.socket.recv(65536)

    def ask(self, datagram):
        self.send(datagram)
        return self.receive()


class Dtls(Udp):
    """OpenSSL's client, which sends each write to its input as a record."""

    def __init__(self, port, *options):
        command = ["openssl", "s_client", "-dtls1_2", "-quiet", "-connect", f"{HOST}:{port}", *options]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        self.process = subprocess.Popen(command, bufsize=0, **pipes)
        self.send = self.process.stdin.write

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def receive(self):
        """The next record; empty once the session has ended."""
        assert select.select([self.process.stdout], [], [], 3 * DEADLINE)[0], "no answer"
        return os.read(self.process.stdout.fileno(), 65536)


def psk(identity="one", key=KEY):
    return "-psk_identity", identity, "-psk", key, "-cipher", "PSK-AES128-CCM8:@SECLEVEL=0"


def serve_psk(start, tmp_path, **settings):
    (tmp_path / "keys").write_text(f"one:{KEY}\ntwo:{KEY}\n")
    listener = {"dtls_options.psk_file": str(tmp_path / "keys"), "peer_cert_as_username": "cn"}
    return serve(start, "dtls", listener, **settings)


def exchange(device, mqtt, client):
    assert device.ask(connect(client)) == CONNACK
    assert device.ask(subscribe(b"dn"))[1] == SUBACK
    device.send(publish(b"up", client.encode()))
    assert mqtt.message().payload == client.encode()
    mqtt.publish("dn", "x")
    assert device.receive().endswith(b"x")


def subscriber(broker):
    mqtt = broker.client("m")
    mqtt.subscribe("up")
    return mqtt


def test_an_address_follows_its_client_id_between_shards(start):
    broker, port = serve(start)
    mqtt = subscriber(broker)
    for number in range(4):
        device = Udp(port)
        for turn in range(6):
            exchange(device, mqtt, f"c{number}-{turn}")
    until(lambda: len(api(broker, "GET", "/gateways/mqttsn/clients")[1]["data"]) == 4, "the replaced clients are gone")
    rows = api(broker, "GET", "/gateways/mqttsn/clients")[1]["data"]
    assert sorted(row["clientid"] for row in rows) == [f"c{number}-5" for number in range(4)]
    assert {row["proto_name"] for row in rows} == {"MQTT-SN"}


def test_one_message_reaches_more_devices_than_the_driver_has_sends(start):
    broker, port = serve(start)
    devices = [Udp(port) for _ in range(700)]
    for number, device in enumerate(devices):
        assert device.ask(connect(f"c{number}")) == CONNACK
        assert device.ask(subscribe(b"dn"))[1] == SUBACK
    broker.client("m").publish("dn", "all")
    assert all(device.receive().endswith(b"all") for device in devices)


def test_an_unproven_address_gets_at_most_three_times_what_it_sent(start):
    broker, port = serve(start, validate_address="always")
    mqtt, device, sent = broker.client("m"), Udp(port), [connect("c"), subscribe(b"dn")]
    received = [device.ask(datagram) for datagram in sent]
    for _ in range(20):
        mqtt.publish("dn", "x" * 30, qos=1)
    device.socket.settimeout(0.5)
    with contextlib.suppress(TimeoutError):
        while True:
            received.append(device.receive())
    assert received[0] == CONNACK
    assert len(b"".join(received)) <= 3 * len(b"".join(sent))


def test_unfinished_connects_displace_the_oldest_but_no_client(start):
    broker, port = serve(start, shards=1)
    mqtt, client, oldest = subscriber(broker), Udp(port), Udp(port)
    assert client.ask(connect("c")) == CONNACK
    assert oldest.ask(connect("w", will=True)) == b"\x02\x06"
    for number in range(4096):
        with contextlib.closing((other := Udp(port, f"127.1.{number // 250}.{number % 250 + 1}")).socket):
            assert other.ask(connect("w", will=True)) == b"\x02\x06"
    oldest.send(message(0x07, b"\0will"))
    assert oldest.ask(message(0x01, b"\0"))[1] == 0x02, "GWINFO comes first, so WILLTOPIC found no state"
    client.send(publish(b"up", b"still"))
    assert mqtt.message().payload == b"still"


def test_bad_and_denied_datagrams_are_counted(start):
    broker, port = serve(start, listener={"access_rules": ["deny 127.0.0.2", "allow all"]})
    Udp(port, "127.0.0.2").send(connect("denied"))
    for datagram in (b"\xff", b"\x09\x04", b"\x01\xff\xff" + b"x" * 60_000):
        Udp(port).send(datagram)
    until(lambda: (counter(broker, "malformed"), counter(broker, "datagrams_dropped")) == (3, 1), "all are counted")
    exchange(Udp(port), subscriber(broker), "c")
    assert broker.metrics()['skein_gateway_malformed_total{gateway="mqttsn"}'] == 3


def test_a_stopped_gateway_drops_its_clients_and_starts_again(start):
    broker, port = serve(start)
    mqtt = subscriber(broker)
    exchange(Udp(port), mqtt, "before")
    assert api(broker, "PUT", "/gateways/mqttsn/enable/false")[0] == 200
    until(lambda: api(broker, "GET", "/gateways/mqttsn/clients")[1]["data"] == [], "the client is gone")
    with pytest.raises(ConnectionRefusedError):
        Udp(port).ask(connect("between"))
    api(broker, "PUT", "/gateways/mqttsn/enable/true")
    exchange(Udp(port), mqtt, "after")


@pytest.mark.core
def test_dtls_with_a_pre_shared_key(start, tmp_path):
    broker, port = serve_psk(start, tmp_path, idle_timeout="3s")
    mqtt = subscriber(broker)
    for number in range(4):
        with Dtls(port, *psk()) as device:
            exchange(device, mqtt, f"c{number}")
    assert api(broker, "GET", "/gateways/mqttsn/clients/c3")[1]["username"] == "one"
    with Dtls(port, *psk(key=KEY[::-1])), Dtls(port, *psk("nobody")):
        until(lambda: counter(broker, "handshakes_failed") >= 2, "both handshakes fail")


def test_only_the_same_dtls_identity_wakes_a_sleeping_client(start, tmp_path):
    broker, port = serve_psk(start, tmp_path)
    mqtt = subscriber(broker)
    with Dtls(port, *psk()) as device:
        exchange(device, mqtt, "c")
        assert device.ask(message(0x18, b"\0\x3c")) == b"\x02\x18"
    for _ in range(4):
        mqtt.publish("dn", "kept", qos=1)
        with Dtls(port, *psk("two")) as stranger:
            assert b"kept" not in stranger.ask(message(0x16, b"c"))
        with Dtls(port, *psk()) as device:
            assert b"kept" in device.ask(message(0x16, b"c"))


def serve_certificates(start):
    folder = transports.certificates()
    files = {"certfile": "server.pem", "keyfile": "server.key", "cacertfile": "ca.pem"}
    listener = {f"dtls_options.{key}": str(folder / name) for key, name in files.items()}
    broker, port = serve(start, "dtls", listener | {"dtls_options.verify": "verify_peer"})
    return broker, port, ["-cert", folder / "client.pem", "-key", folder / "client.key"]


def test_dtls_verifies_client_certificates(start, tmp_path):
    broker, port, good = serve_certificates(start)
    broker.expect_log("certificate")
    subprocess.run([transports.ROOT / "scripts" / "dev-certs", tmp_path / "other"], check=True, capture_output=True)
    foreign = ["-cert", tmp_path / "other" / "client.pem", "-key", tmp_path / "other" / "client.key"]
    for options in ([], foreign):
        with Dtls(port, *options) as device:
            assert device.ask(connect("bad")) == b""
    assert counter(broker, "handshakes_failed") == 2
    with Dtls(port, *good, "-cipher", "ECDHE-ECDSA-AES128-CCM8:@SECLEVEL=0") as device:
        exchange(device, subscriber(broker), "good")


def test_a_dtls_handshake_survives_loss_duplicates_and_noise(start):
    broker, port, good = serve_certificates(start)
    back, front, done = Udp(port).socket, socket.socket(type=socket.SOCK_DGRAM), threading.Event()
    front.bind((HOST, 0))

    def relay():
        answers, client = 0, None
        while not done.is_set():
            for ready in select.select([front, back], [], [], 0.05)[0]:
                datagram, sender = ready.recvfrom(65536)
                if ready is front:
                    client = sender
                    for copy in (
                        datagram,
                        datagram,
                        b"\x17\xfe\xfd\0\x01" + random.randbytes(6) + b"\0\x20" + bytes(32),
                    ):
                        back.send(copy)
                    continue
                answers += datagram[13] == 2
                # The first flight with the ServerHello is lost.
                if answers != 1:
                    front.sendto(datagram, client)

    thread = threading.Thread(target=relay)
    thread.start()
    try:
        with Dtls(front.getsockname()[1], *good) as device:
            exchange(device, subscriber(broker), "c")
    finally:
        done.set()
        thread.join()
