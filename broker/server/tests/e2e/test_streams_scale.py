"""A long stream: its replay after `kill -9`, and its cost beside sessions and NATS JetStream. Run with `-s` for the figures."""

import json
import os
import random
import re
import shutil
import socket
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

import wire
from broker import HOST, free_port, until
from streams import await_stats, declare, subscriber
from test_persistence import again
from test_session import kept

WINDOW = 1000
MESSAGES = int(os.environ.get("E2E_STREAM_MESSAGES", "500000")) // WINDOW * WINDOW
WINDOWS = range(0, MESSAGES, WINDOW)
SIZE = 256
MEMORY_GROWTH_MAX = 128 << 20
SETTINGS = {"mqtt.max_inflight": WINDOW, "mqtt.max_receive": WINDOW}
pytestmark = [
    pytest.mark.skein,
    pytest.mark.config(SETTINGS),
    pytest.mark.timeout(3600),
    pytest.mark.storage,
    pytest.mark.slow,
    pytest.mark.serial,
]


def payloads(first):
    """A window of numbered payloads, which do not compress."""
    noise = random.randbytes(WINDOW * SIZE).replace(b"\n", b" ")
    return [b"%010d" % (first + index) + noise[index * SIZE + 10 : (index + 1) * SIZE] for index in range(WINDOW)]


def receive(client, size) -> bytes:
    while len(client.buffer) < size:
        client.fill(time.monotonic() + 60)
    data = bytes(client.buffer[:size])
    del client.buffer[:size]
    return data


class Publisher:
    """Publishes whole windows at QoS 1, in MQTT 3.1.1."""

    def __init__(self, broker, topic):
        self.client, ids = broker.client("publisher", wire.V311), range(1, WINDOW + 1)
        self.heads = [wire.publish(topic, bytes(SIZE), 1, it, version=wire.V311)[:-SIZE] for it in ids]
        self.acknowledgements = b"".join(wire.ack(wire.PUBACK, it) for it in ids)

    def publish(self, first):
        self.client.send(b"".join(map(bytes.__add__, self.heads, payloads(first), strict=False)))
        assert receive(self.client, 4 * WINDOW) == self.acknowledgements


def consume(client, first):
    """Checks and acknowledges a window of MQTT 3.1.1 deliveries on a topic of one letter."""
    size, end = SIZE + 8, first + WINDOW
    while first < end:
        if len(client.buffer) < size:
            client.fill(time.monotonic() + 60)
        count = min(len(client.buffer) // size, end - first)
        data, starts = receive(client, count * size), range(0, count * size, size)
        assert [int(data[at + 8 : at + 18]) for at in starts] == list(range(first, first + count))
        client.send(b"".join(b"\x40\x02" + data[at + 6 : at + 8] for at in starts))
        first += count


def memory(broker) -> int:
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) << 10


def test_a_long_stream_replays_in_order_after_kill_9_with_flat_memory(broker):
    declare(broker, topic_filter="t")
    publisher, idle, writing, reading = Publisher(broker, "t"), memory(broker), [], []
    for first in WINDOWS:
        publisher.publish(first)
        writing.append(memory(broker))
    again(broker, True)
    await_stats(broker, messages=MESSAGES)
    reader = subscriber(broker, "$stream/s@earliest", "reader", wire.V311)
    for first in WINDOWS:
        consume(reader, first)
        reading.append(memory(broker))
    reader.quiet()
    for name, samples in (("writing", writing), ("replaying", reading)):
        print(
            f"\n{name} {MESSAGES:,} messages, MiB:",
            *(it >> 20 for it in samples[:: len(samples) // 10 or 1]),
            "peak",
            max(samples) >> 20,
        )
    assert max(writing + reading) - idle < MEMORY_GROWTH_MAX


@contextmanager
def measured(title, process):
    """Prints the rates of `MESSAGES` messages through `process`."""

    def cpu():
        fields = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before, started = cpu(), time.monotonic()
    yield
    print(
        f"\n{title:<36} {MESSAGES / (cpu() - before):>11,.0f} per CPU-second {MESSAGES / (time.monotonic() - started):>11,.0f} per second",
        end="",
    )


@pytest.mark.parametrize("durability", ["strict", "relaxed"])
def test_cost_in_skein(start, durability):
    settings = SETTINGS | {"store.durability": durability, "mqtt.max_mqueue_bytes": "infinity"}
    broker = start(settings)
    publisher, reader = Publisher(broker, "l"), subscriber(broker, "l", "live", wire.V311)
    with measured(f"{durability}: live QoS 1 delivery", broker.process):
        for first in WINDOWS:
            publisher.publish(first)
            consume(reader, first)
    subscriber(broker, "t", "offline", **kept(wire.V5, 3600)).disconnect()
    with_stream = start(settings)
    declare(with_stream, topic_filter="t")
    for title, target in (("session", broker), ("stream", with_stream)):
        publisher = Publisher(target, "t")
        with measured(f"{durability}: write to a {title}", target.process):
            for first in WINDOWS:
                publisher.publish(first)
    with measured(f"{durability}: replay", with_stream.process):
        reader = subscriber(with_stream, "$stream/s@earliest", "reader", wire.V311)
        for first in WINDOWS:
            consume(reader, first)


class Nats:
    """A client of NATS's own protocol, because its MQTT clients can't replay."""

    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.lines = self.socket.makefile("rb", 1 << 18)
        self.socket.sendall(b'CONNECT {"verbose":false}\r\nSUB inbox 1\r\n')

    def message(self):
        """The words of the next message's header, and its payload."""
        while not (line := self.lines.readline()).startswith(b"MSG"):
            assert line.startswith((b"INFO", b"PING")), line
            self.socket.sendall(b"PONG\r\n")
        return line.split(), self.lines.readline()

    def request(self, subject, bodies):
        self.socket.sendall(b"".join(b"PUB %s inbox %d\r\n%s\r\n" % (subject, len(it), it) for it in bodies))
        for _ in bodies:
            _, answer = self.message()
            assert b'"error"' not in answer, answer


@pytest.mark.skipif(not shutil.which("nats-server"), reason="compares with Debian's package nats-server")
def test_cost_in_jetstream(tmp_path, request):
    port, log = free_port(), tmp_path / "log"
    server = subprocess.Popen(["nats-server", "-a", HOST, "-p", str(port), "-js", "-sd", tmp_path, "-l", log])
    request.addfinalizer(server.wait)
    request.addfinalizer(server.kill)
    until(lambda: log.exists() and "Server is ready" in log.read_text(), "NATS is ready")
    client = Nats(port)
    client.request(b"$JS.API.STREAM.CREATE.s", [b'{"name":"s","subjects":["t"],"storage":"file"}'])
    with measured("JetStream: write to a stream", server):
        for first in WINDOWS:
            client.request(b"t", payloads(first))
    consumer = {"deliver_subject": "out", "ack_policy": "explicit", "max_ack_pending": WINDOW}
    client.request(b"$JS.API.CONSUMER.CREATE.s", [json.dumps({"stream_name": "s", "config": consumer}).encode()])
    with measured("JetStream: replay", server):
        client.socket.sendall(b"SUB out 2\r\n")
        for first in WINDOWS:
            window = [client.message() for _ in range(WINDOW)]
            assert [int(payload[:10]) for _, payload in window] == list(range(first, first + WINDOW))
            client.socket.sendall(b"".join(b"PUB %s 0\r\n\r\n" % header[3] for header, _ in window))
