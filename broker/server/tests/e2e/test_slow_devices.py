"""Clients that read slowly, or that acknowledge slowly or in batches, and name no Receive Maximum."""

import json
import os
import random
import signal
import subprocess
import time
from pathlib import Path

import pytest

import wire
from broker import Broker, binary, until
from raw import RawClient
from replicated import client_led_by, form
from test_queues import memory
from test_transports import Listeners

pytestmark = pytest.mark.skein

MESSAGE_S = 0.05
IMPATIENT = {"listeners.tcp.default.tcp_options.send_timeout": "2s"}


def with_backlog(broker: Broker, client_id: str, count: int, size: int = 100) -> RawClient:
    client = broker.client(client_id, wire.V311, clean=False)
    client.subscribe((client_id, 1))
    client.disconnect()
    broker.client().publish_many((client_id, bytes(size)) for _ in range(count))
    return broker.client(client_id, wire.V311, clean=False)


def messages_before(client: RawClient, request: bytes, answer: int) -> int:
    """Sends a request, and takes 20 messages a second until it is answered."""
    began, count = time.monotonic(), 0
    client.send(request)
    while (packet := client.recv()).kind != answer:
        time.sleep(MESSAGE_S)
        client.acknowledge(packet)
        count += 1
    print(f"answered after {time.monotonic() - began:.2f} s, behind {count} messages")
    return count


def check_batches_and_answers(broker: Broker, client_id: str) -> None:
    client = with_backlog(broker, client_id, 2000)
    for _ in range(2):
        for packet in [client.expect(wire.PUBLISH) for _ in range(500)]:
            client.acknowledge(packet)
    for _ in range(500):
        client.expect(wire.PUBLISH)
    # The same session on a slow device, which begins with the retransmissions.
    client = broker.client(client_id, wire.V311, clean=False)
    first = client.message()
    assert first.dup
    assert 0 < messages_before(client, wire.PING, wire.PINGRESP) <= 40
    assert 0 < messages_before(client, wire.subscribe(1, "other", version=wire.V311), wire.SUBACK) <= 40
    client.close()


def check_progress(broker: Broker, client_id: str) -> None:
    """The client stops reading with its buffers full, and is kept for as long as it acknowledges."""
    client = with_backlog(broker, client_id, 60, 400_000)
    for packet in [client.expect(wire.PUBLISH) for _ in range(12)]:
        time.sleep(0.3)
        client.acknowledge(packet)
    client.payloads(48)
    client.quiet()


def test_batches_are_filled_and_answers_overtake_a_backlog(broker):
    check_batches_and_answers(broker, "device")


def test_an_acknowledgement_is_progress(start):
    check_progress(start(IMPATIENT), "device")


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_in_a_cluster_the_same_holds_for_proxied_clients(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, IMPATIENT)
    check_batches_and_answers(nodes[1], client_led_by(nodes, nodes[2], "first"))
    check_progress(nodes[1], client_led_by(nodes, nodes[2], "second"))


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_in_a_cluster_a_broadcast_is_not_copied_for_each_proxied_client(start, tmp_path, idle):
    nodes, payload = form(start, tmp_path, idle), random.Random(1).randbytes(900_000)
    devices = [nodes[1].client(f"device-{number}", wire.V311, clean=False) for number in range(600)]
    for device in devices:
        device.subscribe(("firmware", 1))
    before, service = [memory(node, "VmRSS") for node in nodes], nodes[0].client()
    for node in nodes:
        # Resets VmHWM.
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    service.publish("firmware", payload, 1)
    service.publish("firmware", b"next", 1)
    for device in devices:
        device.fill(time.monotonic() + 60)
    growth = [memory(node, "VmHWM") - was for node, was in zip(nodes, before, strict=True)]
    print("memory grew by", growth)
    # A node leads a third of the sessions. The store and the channels take up to 70 MB, whatever their number.
    assert max(growth) < len(devices) / 4 * len(payload)
    for device in devices:
        assert device.payloads(2) == [payload, b"next"]


@pytest.mark.variant
@pytest.mark.parametrize("kind", ["tcp", "ssl", "ws", "wss"])
@pytest.mark.parametrize("reason", [0x8B, 0x8E], ids=["stop", "takeover"])
def test_a_download_is_completed_before_the_disconnect(start, kind, reason):
    listeners, payload = Listeners(start), random.Random(1).randbytes(900_000)
    broker, device = listeners.broker, listeners.client(kind, "device")
    device.subscribe(("firmware", 0))
    listeners.client("tcp").publish("firmware", payload, 1)
    until(lambda: broker.counter("messages.sent") == 1, "the download has begun")
    if reason == 0x8B:
        broker.process.send_signal(signal.SIGTERM)
    else:
        listeners.client("tcp", "device")
    assert device.message().payload == payload
    device.expect_disconnect(reason)
    if reason == 0x8B:
        assert broker.process.wait(20) == 0


@pytest.mark.variant
def test_the_slow_devices_of_loadgen_get_their_pings_answered(broker, tmp_path):
    loadgen = os.environ.get("LOADGEN_BIN") or Path(binary()).with_name("loadgen")
    host, port = broker.address
    arguments = f"slow -h {host} -p {port} --subscribers 1 --slow 5 --ack-rate 20 -q 1 -r 300 -k 3 --threads 1"
    arguments += " --warm-up 0s --duration 2s --drain 4s --json report.json"
    subprocess.run([loadgen, *arguments.split()], cwd=tmp_path, check=True, timeout=60)
    stages = json.loads((tmp_path / "report.json").read_text())["stages"]
    assert sum(stage["connections"]["lost"] for stage in stages) == 0
    # Each device was answered at least once, and they never caught up.
    assert broker.counter("packets.pingreq.received") >= 10
    assert broker.counter("messages.acked") < 3 * 600
