"""Devices and bridges on slow, lossy and interrupted links, with the broker's default timeouts and windows."""

import json
import random
import select
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import quic
import transports
import wire
from bridges import action, await_status, connector, ok, rule
from broker import Broker, until
from links import Link, loadgen, private_network
from machine import require_open_files
from raw import RawClient
from test_queues import MB, memory

pytestmark = [pytest.mark.skein, pytest.mark.transports]

# Each test has its own network namespace, where every port is free.
PORTS = {"tcp": 1883, "ssl": 8883, "ws": 8083, "quic": 14567}
SCHEMES = {"tcp": "mqtt", "ssl": "mqtts", "ws": "ws", "quic": "quic"}
GPRS = "--link-rate 50kbit --link-delay 300ms --link-queue 4s"
LTE = "--link-rate 2mbit --link-delay 40ms --link-queue 100ms"
LOSSY_LTE = f"{LTE} --link-loss 3% --link-jitter 10ms"
# Longer than the 15 s that a client has for its CONNECT.
TUNNEL_S = 18
# Retransmission timers back off exponentially.
HANG_S = 150
# Beside other tests, a shard that waits for a core must not refuse new clients.
BUSY_MACHINE = {"overload_protection.enable": False}


@pytest.fixture
def new_link():
    with private_network() as new:
        yield new


def listener(kind: str, port: int) -> dict:
    settings = transports.settings(kind, port, "0.0.0.0")
    return {key.replace(".default.", f".port{port}."): value for key, value in settings.items()}


def start_cloud(start, settings: dict) -> Broker:
    """A broker that admits anonymous clients from any link, on every transport."""
    settings = settings | {"authentication_settings.allow_anonymous": True}
    for kind, port in PORTS.items():
        settings |= listener(kind, port)
    broker = start(settings)
    broker.expect_log("listener_unprotected")
    return broker


class Device(RawClient):
    """A client behind a link, with a will, that subscribes to `down/<name>`."""

    def __init__(self, broker: Broker, link: Link, kind: str, name: str):
        self.version, self.buffer, self.last_id, self.receiving = wire.V311, bytearray(), 0, set()
        self.kind, address = kind, (link.far, PORTS[kind])
        if kind == "quic":
            settings = quic.configuration(idle_timeout=450)
            self.socket = quic.Connection(address, settings, wait=False, source=link.near).stream()
        else:
            self.socket = transports.wrap(kind, socket.create_connection(address, HANG_S))
        broker.clients.append(self)
        self.connect(name, keep_alive=300, will=wire.Will("wills", name.encode()))
        self.subscribe((f"down/{name}", 1))

    def send(self, data: bytes):
        self.socket.settimeout(HANG_S)
        self.socket.sendall(data)

    def recv(self, _timeout=None) -> wire.Packet:
        return super().recv(HANG_S)

    def await_first_bytes(self) -> None:
        if self.kind == "quic":
            self.fill(time.monotonic() + HANG_S)
        else:
            readable = select.poll()
            readable.register(self.socket, select.POLLIN)
            assert readable.poll(HANG_S * 1000)

    def close(self):
        # The link does not outlive the test, so an orderly end would leave aioquic's thread retransmitting.
        if self.kind == "quic":
            self.socket.connection.vanish()
        super().close()


def backend(broker: Broker, name: str) -> RawClient:
    client = broker.client()
    client.subscribe((f"up/{name}", 1))
    return client


def backlog_over_2g(broker: Broker, link: Link, kind: str, name: str) -> None:
    device, payloads = Device(broker, link, kind, name), [b"%1000d" % number for number in range(1000)]
    broker.client().publish_many((f"down/{name}", payload) for payload in payloads)
    received = device.payloads(10)
    device.send(wire.PING)
    while (packet := device.recv()).kind != wire.PINGRESP:
        device.acknowledge(packet)
        received.append(packet.payload)
        # 60 s of this link, a common keep-alive. The buffers of broker, kernel and link hold about half of that.
        assert len(received) < 375, "PINGRESP waits behind the backlog"
    print(f"{kind}: PINGRESP came after {len(received)} messages")
    assert received == payloads[: len(received)]


def large_message_over_2g(broker: Broker, link: Link, kind: str, name: str) -> None:
    """For 18 s, only the transport acknowledges anything."""
    device, payload = Device(broker, link, kind, name), random.Random(name).randbytes(110_000)
    broker.client().publish(f"down/{name}", payload, 1)
    assert device.message().payload == payload
    device.quiet()


def both_directions(broker: Broker, link: Link, kind: str, name: str) -> None:
    device, service = Device(broker, link, kind, name), backend(broker, name)
    payloads = [random.Random(size).randbytes(size) for size in (*range(50), 100_000, *range(50, 100))]
    for sender, topic, receiver in (device, f"up/{name}", service), (service, f"down/{name}", device):
        sender.publish_many((topic, payload) for payload in payloads)
        assert receiver.payloads(len(payloads)) == payloads
    device.quiet()


def upload_in_a_tunnel(broker: Broker, link: Link, kind: str, name: str) -> None:
    device, service = Device(broker, link, kind, name), backend(broker, name)
    payload = random.Random(name).randbytes(60_000)
    upload = wire.publish(f"up/{name}", payload, 1, 7, version=device.version)
    # These share a packet, so PINGRESP shows that the broker has the start of the upload.
    device.send(wire.PING + upload[:500])
    device.expect(wire.PINGRESP)
    with link.outage():
        device.send(upload[500:5000])
        time.sleep(TUNNEL_S)
    device.send(upload[5000:])
    assert device.expect(wire.PUBACK).packet_id == 7
    assert service.message().payload == payload
    device.quiet()


def download_in_a_tunnel(broker: Broker, link: Link, kind: str, name: str) -> None:
    device, payload = Device(broker, link, kind, name), random.Random(name).randbytes(500_000)
    service = broker.client()
    service.publish(f"down/{name}", payload, 1)
    device.await_first_bytes()
    with link.outage():
        service.publish(f"down/{name}", b"meanwhile", 1)
        time.sleep(TUNNEL_S)
    assert device.payloads(2) == [payload, b"meanwhile"]
    device.quiet()


def concurrently(cases: dict[str, tuple]) -> None:
    """Calls each case's function with its arguments. They mostly wait, so all take as long as one."""
    with ThreadPoolExecutor(len(cases)) as pool:
        results = {name: pool.submit(*case) for name, case in cases.items()}
    if failures := {name: error for name, result in results.items() if (error := result.exception())}:
        raise AssertionError(f"failed: {list(failures)}") from next(iter(failures.values()))


def test_devices_stay_connected_and_lose_nothing_on_2g_on_lossy_lte_and_in_a_tunnel(new_link, start):
    broker, cases = start_cloud(start, BUSY_MACHINE | {"node.shards": 2}), {}
    watcher = broker.client()
    watcher.subscribe("wills")
    for case, options in (
        (backlog_over_2g, GPRS),
        (large_message_over_2g, GPRS),
        (both_directions, LOSSY_LTE),
        (upload_in_a_tunnel, LTE),
        (download_in_a_tunnel, LTE),
    ):
        for kind in PORTS:
            name = f"{case.__name__}-{kind}"
            cases[name] = (case, broker, new_link(options), kind, name)
    concurrently(cases)
    watcher.quiet()


class Bridge:
    """A QUIC bridge that forwards the topic `<name>` to `up/<name>` in the cloud."""

    def __init__(self, vehicle: Broker, cloud: Broker, link: Link, name: str, port: int, keepalive: str):
        self.vehicle, self.cloud, self.link, self.name = vehicle, cloud, link, name
        self.path, self.service = f"/connectors/mqtt:{name}", backend(cloud, name)
        ssl = {"cacertfile": str(transports.certificates() / "ca.pem"), "server_name_indication": "localhost"}
        connector(vehicle, "mqtt", {"server": f"quic://{link.far}:{port}", "ssl": ssl, "keepalive": keepalive}, name)
        action(vehicle, "mqtt", {"topic": f"up/{name}", "payload": "${payload}"}, name, connector=name)
        rule(vehicle, f'SELECT * FROM "{name}"', f"mqtt:{name}", name=name)
        await_status(vehicle, self.path)

    def connections(self) -> set[tuple[str, str]]:
        """The client ID of each connection, and when it was opened."""
        clients = ok(self.cloud, "GET", "/clients")["data"]
        return {
            (it["clientid"], it["connected_at"]) for it in clients if it["clientid"].startswith(f"skein:{self.name}:")
        }

    def forward_from_many_clients(self) -> None:
        for number in range(16):
            self.vehicle.client(f"{self.name}{number}").publish(self.name, b"%d" % number, 1)
        missing = set(range(16))
        while missing:
            missing.discard(int(self.service.message(HANG_S).payload))


def is_steady(read, seconds: float) -> bool:
    before = read()
    time.sleep(seconds)
    return bool(before) and read() == before


def sends_nothing(bridge: Bridge) -> None:
    assert len(bridge.connections()) == 1
    until(lambda: is_steady(bridge.link.packets, 1) and is_steady(bridge.link.packets, 8), "silence", 60)


def closes_unused_connections(bridge: Bridge) -> None:
    bridge.forward_from_many_clients()
    until(lambda: len(bridge.connections()) == 1, "one connection is left", 60, pause=0.5)
    bridge.forward_from_many_clients()


def opens_connections_on_demand(bridge: Bridge) -> None:
    bridge.forward_from_many_clients()
    assert 1 < len(bridge.connections()) <= 8


def falls_back_to_one_connection(bridge: Bridge) -> None:
    bridge.forward_from_many_clients()
    assert len(bridge.connections()) == 1


def notices_a_dead_link(bridge: Bridge) -> None:
    sensor = bridge.vehicle.client("sensor")
    sensor.publish(bridge.name, b"before", 1)
    assert bridge.service.message(HANG_S).payload == b"before"
    with bridge.link.outage():
        sensor.publish(bridge.name, b"waited", 1)
        until(lambda: "no acknowledgement within 7s" in bridge.vehicle.log(), "the bridge gives up", 60, pause=0.2)
    until(lambda: bridge.service.message(HANG_S).payload == b"waited", "the message arrives", HANG_S)


def adapts_to_an_idle_timeout(bridge: Bridge) -> None:
    until(lambda: is_steady(bridge.connections, 5), "a connection outlasts the idle timeout", 60)


@pytest.mark.variant
def test_a_quic_bridge_is_quiet_and_notices_a_dead_link(new_link, start):
    usual, impatient, full = PORTS["quic"], 14568, 14569
    settings = dict(BUSY_MACHINE)
    for port, key, value in (impatient, "quic_options.idle_timeout", "3s"), (full, "max_connections", 1):
        settings |= listener("quic", port) | {f"listeners.quic.port{port}.{key}": value}
    cloud, cases = start_cloud(start, settings), {}
    vehicle = start(BUSY_MACHINE)
    for case, port, keepalive in (
        (sends_nothing, usual, "60s"),
        (opens_connections_on_demand, usual, "60s"),
        (closes_unused_connections, usual, "1s"),
        (falls_back_to_one_connection, full, "60s"),
        (notices_a_dead_link, usual, "14s"),
        (adapts_to_an_idle_timeout, impatient, "60s"),
    ):
        cases[case.__name__] = (case, Bridge(vehicle, cloud, new_link(""), case.__name__, port, keepalive))
    concurrently(cases)


BROADCAST = """
name = "firmware"
run.keep_alive_s = 300
group = [
  { name = "devices", clients = %d, subscribe = [{ filter = "firmware", qos = 1 }] },
  { name = "updater", clients = 1, publish = { topic = "firmware", qos = 1, size = 900_000, rate = 100, limit = 1 } },
]
stage = [
  { name = "connect", do = [{ verb = "connect", groups = ["devices", "updater"], window = 16 }], until = "sent" },
  { name = "download", do = [{ verb = "publish", groups = ["updater"] }], until = "1h", measured = true },
]
"""


def broadcast(broker: Broker, link: Link, kind: str, devices: int) -> tuple[int, int]:
    """Sends 900 kB to each device while other clients go on. Returns the broker's memory before, and at its peak."""
    (broker.folder / "firmware.toml").write_text(BROADCAST % devices)
    url = f"{SCHEMES[kind]}://{link.far}:{PORTS[kind]}" + {"tcp": "", "ws": "/mqtt"}.get(kind, " --insecure")
    command = [loadgen(), *f"run firmware.toml --quiet --json report.json -h {url}".split()]
    sensor, bystander = broker.client(), broker.client()
    # At QoS 0, so that only the devices count as `messages.acked`.
    bystander.subscribe(("telemetry", 0))
    before = peak = memory(broker, "RssAnon")
    with subprocess.Popen(command, cwd=broker.folder) as fleet:
        try:
            while broker.counter("messages.acked") < devices:
                assert fleet.poll() is None
                assert broker.counter("client.disconnected") == 0
                assert sensor.publish("telemetry", b"x", 1).code == 0
                assert bystander.message().payload == b"x"
                peak = max(peak, memory(broker, "RssAnon"))
                time.sleep(0.2)
            fleet.send_signal(signal.SIGUSR1)
            assert fleet.wait(HANG_S) == 0
        finally:
            fleet.kill()
    checks = json.loads((broker.folder / "report.json").read_text())["checks"]
    assert checks["delivered"] == devices, checks
    print(
        f"{kind}: {before / MB:.0f} MiB, then {peak / MB:.0f} MiB: {(peak - before) / devices / 1024:.0f} KiB per device"
    )
    return before, peak


@pytest.mark.variant
@pytest.mark.parametrize("kind", PORTS)
def test_a_broadcast_is_not_copied_for_each_device(new_link, start, kind):
    broker = start_cloud(start, BUSY_MACHINE | {"node.max_memory": "500MB"})
    before, peak = broadcast(broker, new_link("--link-rate 200mbit --link-queue 20ms"), kind, 40)
    assert peak - before < 40 * 900_000 / 2


@pytest.mark.slow
@pytest.mark.serial
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("kind", PORTS)
def test_5000_slow_devices_get_a_broadcast_within_the_memory_budget(new_link, start, kind):
    require_open_files(6000)
    if int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0]) < 8 << 20:
        pytest.skip("the devices need 8 GiB of memory")
    broker = start_cloud(start, {"node.max_memory": "500MB", "node.shards": 2})
    # That is 80 kbit/s for each device.
    _, peak = broadcast(broker, new_link("--link-rate 400mbit --link-delay 5ms --link-queue 2s"), kind, 5000)
    assert peak < 500 * MB
