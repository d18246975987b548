"""The I/O backends, and machines that restrict the broker: seccomp filters, locked memory, CPU affinity and quotas."""

import json
import os
import random
from pathlib import Path

import pytest

import transports
from bridges import connector
from broker import HOST, Broker, free_port, until
from confine import IO_URING, confine
from datagrams import gateway
from machine import UNSHARE_MOUNTS, require_io_uring, require_mount_namespaces
from raw import RawClient
from test_gateway_mqtt_sn import Device
from test_listeners import Unix
from test_process import refused

pytestmark = [pytest.mark.skein, pytest.mark.transports]
FALLBACK = "io_uring_unavailable"


def backend(broker):
    """The backend in use, on which the status page and the API agree."""
    name = json.loads(broker.get("/status?format=json"))["io"]
    assert ["io", name] in [line.split() for line in broker.get("/status").splitlines()]
    assert json.loads(broker.get("/api/v5/nodes"))[0]["io"] == name
    return name


def lines(broker, code):
    return [line for line in broker.log().splitlines() if code in line]


def delivers(broker):
    subscriber = broker.client("subscriber")
    subscriber.subscribe(("a", 1))
    broker.client("publisher").publish("a", "x", 1)
    assert subscriber.payloads(1) == [b"x"]


def threads(broker: Broker, prefix: str) -> list[int]:
    found = []
    for task in Path(f"/proc/{broker.process.pid}/task").iterdir():
        try:
            if (task / "comm").read_text().startswith(prefix):
                found.append(int(task.name))
        except FileNotFoundError, ProcessLookupError:
            pass
    return found


def shard_affinities(broker):
    return [os.sched_getaffinity(thread) for thread in threads(broker, "shard-")]


@pytest.mark.config({"node.shards": 2})
def test_handshake_threads_have_a_policy_that_does_not_starve(broker: Broker) -> None:
    until(
        lambda: [os.sched_getscheduler(thread) for thread in threads(broker, "handshakes-")] == [os.SCHED_BATCH] * 2,
        "the policy",
    )


@pytest.mark.config({"node.shards": 1})
def test_bridge_threads_may_use_every_cpu(broker: Broker) -> None:
    connector(broker, "http", {"url": f"http://{HOST}:{free_port()}", "enable": False})
    until(lambda: threads(broker, "skein-bridge"), "the threads")
    assert all(
        os.sched_getaffinity(thread) == os.sched_getaffinity(broker.process.pid)
        for thread in threads(broker, "skein-bridge")
    )


@pytest.mark.core
@pytest.mark.config({"node.io": "auto"})
def test_io_uring_is_the_default(broker):
    require_io_uring()
    assert backend(broker) == "io_uring"


@pytest.mark.config({"node.io": "auto", "node.shards": 2})
@pytest.mark.parametrize(
    "options, remedy",
    [*((["--refuse", call], "seccomp") for call in IO_URING), (["--memlock", "65536"], "ulimit -l")],
    ids=[*IO_URING, "memlock"],
)
def test_fallback_to_epoll_with_one_warning(idle, options, remedy):
    require_io_uring()
    confine(idle, *options).start().expect_log(FALLBACK)
    assert backend(idle) == "epoll"
    delivers(idle)
    (warning,) = lines(idle, FALLBACK)
    assert "WARN" in warning and remedy in warning
    idle.stop()


@pytest.mark.config({"node.io": "io_uring"})
@pytest.mark.parametrize("call", IO_URING)
def test_no_fallback_if_io_uring_is_required(idle, call):
    require_io_uring()
    refused(confine(idle, "--refuse", call), "seccomp", "node.io")


@pytest.mark.config({"node.io": "epoll"})
def test_epoll_needs_no_io_uring_call_and_no_locked_memory(idle):
    confine(idle, "--kill", *IO_URING, "--memlock", "0").start()
    assert backend(idle) == "epoll"
    delivers(idle)
    idle.stop()


@pytest.mark.config({"node.io": "auto", "node.shards": 2})
def test_every_transport_under_the_seccomp_rules_of_docker(idle):
    ports = {kind: free_port() for kind in transports.KINDS if kind != "tcp"}
    for kind, port in ports.items():
        idle.settings |= transports.settings(kind, port)
    datagrams, datagram_port = gateway("mqttsn")
    path = idle.folder / "s"
    idle.settings |= datagrams | {"listeners.tcp.local.bind": str(path)}
    confine(idle, "--docker").start().expect_log(FALLBACK)
    assert backend(idle) == "epoll"
    clients = [RawClient((HOST, port), kind=kind) for kind, port in ports.items()] + [Unix(str(path))]
    idle.clients += clients
    peer = idle.client("peer")
    peer.subscribe(("up", 1))
    payload = random.randbytes(200_000)
    for number, client in enumerate(clients):
        client.connect(f"c{number}", clean=False, props={"session_expiry": 60})
        client.subscribe((f"down/{number}", 1))
        peer.publish(f"down/{number}", payload, 1)
        assert client.payloads(1) == [payload]
        client.publish("up", payload, 1)
        assert peer.payloads(1) == [payload]
    sensor = Device(datagram_port, "sensor")
    sensor.send_connect()
    sensor.send_subscribe("down/sensor", 1, sensor)
    peer.publish("down/sensor", "x", 1)
    assert sensor.message() == ("down/sensor", b"x")
    sensor.close()
    assert idle.cli("status", "--config", str(idle.config_file())).returncode == 0
    idle.stop()


@pytest.mark.config({"node.shards": 2, "node.cpus": str(min(os.sched_getaffinity(0)))})
@pytest.mark.parametrize("name", ["io_uring", "epoll"])
def test_forbidden_cpu_affinity_is_a_warning(idle, name):
    if name == "io_uring":
        require_io_uring()
    idle.settings["node.io"] = name
    confine(idle, "--refuse", "sched_setaffinity").start().expect_log("shards_not_pinned|control_wanders")
    assert backend(idle) == name
    delivers(idle)
    assert len(lines(idle, "shards_not_pinned")) == 1
    idle.stop()


@pytest.mark.core
@pytest.mark.config({"node.io": "epoll", "node.cpus": str(min(os.sched_getaffinity(0))), "node.shards": 1})
def test_shards_are_pinned_with_epoll(broker):
    assert shard_affinities(broker) == [{min(os.sched_getaffinity(0))}]


@pytest.mark.config({"node.shards": "auto", "node.io": "epoll"})
def test_the_cpu_quota_limits_the_shards(idle):
    """A quota of one and a half processors, in files that stand in for the cgroup in a private mount namespace."""
    require_mount_namespaces()
    root = idle.folder / "cgroup"
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, group = line.split(":", 2)
        if not controllers:
            folder, files = root / group.lstrip("/"), {"cgroup.controllers": "cpu", "cpu.max": "150000 100000"}
        elif "cpu" in controllers.split(","):
            folder = root / "cpu" / group.lstrip("/")
            files = {"cpu.cfs_quota_us": "150000", "cpu.cfs_period_us": "100000"}
        else:
            continue
        folder.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            (folder / name).write_text(content + "\n")
    enter = [*UNSHARE_MOUNTS, "sh", "-ec", 'mount --bind "$0" /sys/fs/cgroup; exec "$@"', str(root)]
    command = idle.command()
    idle.command = lambda: [*enter, *command]
    idle.start()
    assert shard_affinities(idle) == [os.sched_getaffinity(0)], "one shard, which is not pinned"
    delivers(idle)
    idle.stop()


@pytest.mark.config({"node.shards": "auto", "node.io": "epoll"})
def test_a_cpu_request_limits_the_shards(idle):
    idle.environment["SKEIN_CPU_REQUEST"] = "2"
    idle.start()
    assert shard_affinities(idle) == [os.sched_getaffinity(0)], "one shard, which is not pinned"
    idle.stop()


@pytest.mark.core
def test_probes_need_no_key(broker):
    assert broker.ask("GET", "/health/live", key="") == "live\n"
    assert broker.ask("GET", "/health/ready", key="") == "ready\n"
