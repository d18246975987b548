"""What the guide has operators do on the first day works as pasted."""

import os
import re
import shutil
import subprocess

import pytest

import transports
from broker import HOST, binary, until

pytestmark = pytest.mark.skein
PAGE = transports.ROOT / "broker/docs/guide/installing.md"


def block(heading, page=PAGE) -> str:
    """The first commands below a heading."""
    text = page.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.search(r"^```sh\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)[1]


@pytest.fixture
def paste(broker):
    """Runs commands in the broker's folder, where `skein` asks that broker, as root."""
    programs = broker.folder / "bin"
    programs.mkdir()
    (programs / "skein").symlink_to(binary())
    environment = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}", "SKEIN__API__BIND": f"{HOST}:{broker.api_port}"}

    def run(text):
        text = text.replace("sudo ", "").replace("mosquitto_sub ", f"timeout 20 mosquitto_sub -p {broker.port} ")
        text = "\n".join(line for line in text.splitlines() if not line.startswith("journalctl"))
        ran = subprocess.run(["bash", "-ec", text], cwd=broker.folder, env=environment, capture_output=True, text=True, timeout=60)
        assert ran.returncode == 0, text + ran.stdout + ran.stderr
        return ran.stdout

    return run


def test_the_first_client_is_seen_found_slow_and_banned(broker, paste):
    watch, *look = block("See the first client").splitlines()
    assert watch.endswith("&") and shutil.which("mosquitto_sub")
    # Its end is not waited for.
    paste(watch.removesuffix("&") + ">/dev/null 2>&1 &")
    until(lambda: "sensor-17" in paste(look[0]), "it is there")
    assert "ip_address         127.0.0.1" in paste(look[1])
    # A raw client acknowledges nothing by itself.
    slow = broker.client("slow")
    slow.subscribe(("a", 1))
    broker.client("p").publish("a", "x", 1)
    until(lambda: re.search(r"\bslow\b", paste(block("Find a slow subscriber"))), "it is told")
    banned = paste(block("Ban a device"))
    assert "sensor-17" in banned and "sends nonsense" in banned
    until(lambda: "sensor-17" not in paste(look[0]), "it has gone")


def test_levels_and_limits_change_at_once(broker, paste):
    levels = paste(block("Raise the log level"))
    assert levels.split() == ["debug", "info"]
    assert "Log level changed" in broker.log()
    lines = paste(block("Change a limit")).splitlines()
    assert any(re.search(r"tcp.default.max_connections = 50000 +# changed by local at 20", line) for line in lines), lines


def test_a_week_is_read(paste):
    said = paste(block("Read a week of history"))
    assert "TIME (UTC)" in said


def test_the_scheduled_backup_can_be_restored(broker, paste):
    broker.client("p").publish("a", "kept", 1, retain=True)
    backups = broker.folder / "backups"
    backups.mkdir()
    paste(block("Schedule backups", PAGE.with_name("backup.md")).replace("/var/backups", str(backups)))
    (archive,) = backups.iterdir()
    assert archive.name not in paste("skein data backup list")
    imported = paste(f"skein data import --data-dir restored --from {archive}")
    assert re.search(r"^retained +1$", imported, re.MULTILINE), imported
