"""Several load generators share one scenario."""

import json
import socket
import subprocess
from contextlib import ExitStack

import pytest

from broker import until
from links import loadgen, private_network
from reservations import free_port

pytestmark = [pytest.mark.skein, pytest.mark.management, pytest.mark.variant]

HANG_S = 120
DAY_S = 86_400
BUSY_MACHINE = {"overload_protection.enable": False}
# Every subscriber receives from every part.
FAN_OUT = "fan-out --publishers 6 --subscribers 6 --qos 1 --rate 120 --warm-up 0s --drain 60s"


@pytest.fixture
def spawn():
    with ExitStack() as cleanup:

        def one(*command: str) -> subprocess.Popen:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
            cleanup.enter_context(process)
            cleanup.callback(process.kill)
            return process

        yield one


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def part(spawn, port):
    """`part("1/2", arguments)` starts a generator, by default on this machine."""

    def one(place: str, arguments: str, machine: str = "", host: str = "127.0.0.1") -> subprocess.Popen:
        options = f"{arguments} --json - --part {place} --coordinator {host}:{port}"
        return spawn(*machine.split(), loadgen(), *options.split())

    return one


@pytest.fixture
def new_machine(spawn):
    """Returns the command prefix for a network namespace on a bridge at 10.78.0.1, with its own clock."""

    def one(number: int, days_ahead: int) -> str:
        holder = spawn("unshare", "--net", "sh", "-c", "echo && exec sleep infinity")
        assert holder.stdout.readline()
        enter = f"nsenter --net --target {holder.pid}"
        run(f"ip link add veth{number} up master hub type veth peer name eth0 netns {holder.pid}")
        run(f"{enter} ip address add 10.78.0.{number}/24 dev eth0", f"{enter} ip link set eth0 up")
        return f"{enter} unshare --time --monotonic {days_ahead * DAY_S} --fork --kill-child"

    with private_network():
        if subprocess.run(["unshare", "--time", "true"], check=False).returncode:
            pytest.skip("needs a time namespace")
        run("ip link add hub up address 02:00:00:00:00:01 type bridge", "ip address add 10.78.0.1/24 dev hub")
        yield one


def run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True)


def finish(process: subprocess.Popen, code: int) -> str:
    """The error message for the exit code 1, and otherwise the standard output."""
    output, errors = process.communicate(timeout=HANG_S)
    assert process.returncode == code, errors + output
    return errors if code == 1 else output


def test_machines_with_different_clocks_verify_and_time_each_others_messages(new_machine, start, part):
    public = {"listeners.tcp.hub.bind": "10.78.0.1:1883", "authentication_settings.allow_anonymous": True}
    start(BUSY_MACHINE | public).expect_log("listener_unprotected")
    machines = [new_machine(2, days_ahead=1), new_machine(3, days_ahead=0), new_machine(4, days_ahead=2)]
    load = f"{FAN_OUT} -h 10.78.0.1 --duration 1s --processes 2"
    first, *others = [part(f"{index}/3", load, it, "10.78.0.2") for index, it in enumerate(machines)]
    report = json.loads(finish(first, 0))
    assert [finish(it, 0) for it in others] == ["", ""]

    stages, checks = report["stages"], report["checks"]
    assert sum(it["connections"]["connected"] for it in stages) == 12
    assert checks["delivered"] == checks["expected"] == 6 * sum(it["messages"]["sent"] for it in stages) > 0
    latencies = [it["latency"]["intended"] for it in stages if it["latency"]["intended"]]
    assert sum(it["count"] for it in latencies) == checks["delivered"]
    # An uncorrected clock would add a day.
    assert max(it["max_ns"] for it in latencies) < HANG_S * 1e9
    assert (report["run"]["remote_parts"], report["run"]["processes"]) == (2, 6)
    assert 0 < report["run"]["clock_error_ns"] < HANG_S * 1e9


def test_messages_that_do_not_reach_another_part_are_lost(start, part):
    load = "fan-out --publishers 1 --subscribers 2 --qos 1 --rate 100 --warm-up 0s --duration 500ms --drain 500ms"
    first, second = [part(f"{index}/2", f"{load} -h 127.0.0.1:{start(BUSY_MACHINE).port}") for index in range(2)]
    checks = json.loads(finish(first, 2))["checks"]
    assert checks["lost"] >= checks["expected"] / 2 > 0
    finish(second, 0)


def test_retained_messages_are_cleared_after_the_subscribers_of_all_parts_have_left(start, part):
    load = f"retained --messages 20 --subscribers 3 --qos 1 -h 127.0.0.1:{start(BUSY_MACHINE).port}"
    first, *_ = [part(f"{index}/3", load) for index in range(3)]
    stages = {it["name"]: it for it in json.loads(finish(first, 0))["stages"]}
    assert [stages[name]["connections"]["closed"] for name in ("leave", "clear")] == [3, 0]


def test_a_warning_names_the_part_that_cannot_reach_the_broker(start, part):
    ports = [start(BUSY_MACHINE).port, free_port()]
    first, _ = [part(f"{index}/2", f"idle -c 2 --hold 0s -h 127.0.0.1:{it}") for index, it in enumerate(ports)]
    warnings = json.loads(first.communicate(timeout=HANG_S)[0])["warnings"]
    assert any(it.startswith("part 1: ") and "refused" in it for it in warnings), warnings


def test_the_parts_stay_for_all_runs_of_a_search(start, part):
    # Persistent sessions are deleted by a run before the step, and by one after it.
    load = f"search {FAN_OUT} -h 127.0.0.1:{start(BUSY_MACHINE).port} --clean-start false --session-expiry 60"
    first, second = [part(f"{index}/2", f"{load} -d 1s --max-rate 120 --max-latency 60s") for index in range(2)]
    # Whether the rate passes depends on the machine.
    search = json.loads(first.communicate(timeout=HANG_S)[0])
    checks = search["steps"][0]["report"]["checks"]
    assert checks["delivered"] > 0 and not checks["violations"]
    assert search["run"]["clock_error_ns"] > 0
    finish(second, 0)


@pytest.mark.parametrize("victim, message", [(0, "the coordinator at 127.0.0.1"), (1, "part 1: ")])
def test_a_part_that_dies_ends_the_others(start, part, victim, message):
    broker = start(BUSY_MACHINE)
    watcher = broker.client("watcher")
    watcher.subscribe(("parts", 0))
    parts = [part(f"{index}/2", f"{FAN_OUT} -h 127.0.0.1:{broker.port} -t parts -d 1h") for index in range(2)]
    watcher.message(HANG_S)
    parts.pop(victim).kill()
    assert message in finish(parts[0], 1).splitlines()[-1]


@pytest.mark.parametrize(
    "others, message",
    [
        (["1/3 --threads 2"], "part 1 has --threads 2, but part 0 has 1"),
        (["1/2"], "part 1 has a part count of 2, but part 0 has 3"),
        (["1/3", "1/3"], "part 1 was started twice"),
    ],
)
def test_all_parts_report_a_wrong_start_and_ignore_a_health_check(part, port, others, message):
    def health_check() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0 and probe.send(b"GET / HTTP/1.0\r\n") > 0

    load = f"p2p -h 127.0.0.1:{free_port()}"
    first = part("0/3", load)
    until(health_check, "part 0 listens", HANG_S)
    for process in [first, *(part(place, load) for place in others)]:
        assert message in finish(process, 1)


@pytest.mark.parametrize("place, message", [("0/2", "part 1 did not join"), ("1/2", "Connection refused")])
def test_a_part_does_not_wait_forever(part, place, message):
    assert message in finish(part(place, f"p2p -h 127.0.0.1:{free_port()} --join-timeout 100ms"), 1)
