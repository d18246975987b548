"""What the broker tells the service manager that started it, such as systemd."""

import os
import re
import shlex
import signal
import socket
import subprocess

import pytest

from broker import Broker, binary, until
from transports import ROOT

pytestmark = [pytest.mark.skein, pytest.mark.management]
UNIT = ROOT / "broker/server/package/skein.service"


@pytest.fixture
def told(idle):
    """Starts the broker as systemd does with `Type=notify`; what it is told comes out of the socket."""
    path = idle.folder / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
        told.bind(str(path))
        told.settimeout(20)
        idle.environment = {"NOTIFY_SOCKET": str(path)}
        yield told


def lines(told):
    return told.recv(4096).decode().splitlines()


def test_a_service_is_ready_reads_again_and_stops(idle, told):
    idle.spawn()
    assert lines(told) == ["READY=1", "STATUS=Serving clients"]
    idle.get("/status")
    idle.process.send_signal(signal.SIGHUP)
    again = lines(told)
    assert again[0] == "RELOADING=1" and again[1].startswith("MONOTONIC_USEC=")
    assert lines(told) == ["READY=1", "STATUS=Serving clients"]
    idle.config_file().write_text("mqtt.max_paket_size = 1MB\n")
    idle.process.send_signal(signal.SIGHUP)
    assert lines(told)[0] == "RELOADING=1"
    ready, status = lines(told)
    assert ready == "READY=1" and "can't be applied" in status and "max_paket_size" in status
    idle.expect_log("can't be applied")
    assert idle.terminate() == 0
    assert lines(told) == ["STOPPING=1"]


def exec_reload(broker):
    """Runs the unit's command as systemd does, with the broker's paths."""
    line = re.search(r"(?m)^ExecReload=(.*)", UNIT.read_text().replace("\\\n", " "))[1].replace("$$", "$")
    line = line.replace("/usr/bin/skein", binary()).replace("/etc/skein/skein.conf", str(broker.folder / "skein.conf"))
    environment = os.environ | {"MAINPID": str(broker.process.pid)}
    return subprocess.run(shlex.split(line), cwd=broker.folder, env=environment, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("has_api", [True, False], ids=["api", "no_api"])
def test_a_reload_of_the_unit_fails_for_a_refused_file(idle, told, has_api):
    idle.settings["api.enable"] = has_api
    idle.expect_log("can't be applied")
    idle.spawn()
    assert lines(told)[0] == "READY=1"
    file = idle.config_file()
    valid = file.read_text()
    for mistake in ("mqtt.max_paket_size = 1MB", "mqtt {"):
        file.write_text(f"{valid}\n{mistake}\n")
        refused = exec_reload(idle)
        assert refused.returncode != 0 and "skein.conf" in refused.stdout + refused.stderr
    assert "config_read" not in idle.log()
    file.write_text(valid)
    assert exec_reload(idle).returncode == 0
    until(lambda: "config_read" in idle.log(), "the file is read")
    idle.stop()


def test_the_unit_goes_on_when_the_oom_killer_takes_a_worker():
    assert "OOMPolicy=continue" in UNIT.read_text().splitlines()


def test_a_service_says_that_it_is_alive_while_its_shards_are(idle, told):
    idle.environment["WATCHDOG_USEC"] = "400000"
    idle.spawn()
    assert lines(told)[0] == "READY=1"
    for _ in range(5):
        assert lines(told) == ["WATCHDOG=1"]
    idle.process.send_signal(signal.SIGSTOP)
    told.settimeout(1)
    with pytest.raises(TimeoutError):
        while True:
            lines(told)
    idle.process.send_signal(signal.SIGCONT)
    told.settimeout(20)
    assert lines(told) == ["WATCHDOG=1"]


def test_a_shutdown_that_makes_progress_extends_the_stop_timeout(idle: Broker, told: socket.socket) -> None:
    idle.spawn()
    assert lines(told)[0] == "READY=1"
    # The broker waits for this client twice: to take its queue, and to close its side.
    stuck, publisher = idle.client("stuck"), idle.client("publisher")
    stuck.subscribe("a")
    for _ in range(300):
        publisher.publish("a", b"x" * 20_000, 1)
    assert idle.terminate() == 0
    assert lines(told) == ["STOPPING=1"]
    assert lines(told) == ["EXTEND_TIMEOUT_USEC=70000000"]


def test_the_socket_may_have_an_abstract_name(idle):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
        # The kernel chooses an abstract name.
        told.bind("")
        told.settimeout(20)
        idle.environment = {"NOTIFY_SOCKET": "@" + told.getsockname()[1:].decode()}
        idle.spawn()
        assert lines(told) == ["READY=1", "STATUS=Serving clients"]
        assert idle.terminate() == 0
        assert lines(told) == ["STOPPING=1"]
