"""What the guide has operators do on the first day works as pasted."""

import os
import re
import shutil
import subprocess

import pytest

import transports
from broker import HOST, binary, free_port, until

pytestmark = [pytest.mark.skein, pytest.mark.management]
PAGE = transports.ROOT / "broker/docs/guide/installing.md"
OPERATING, SECURITY = PAGE.with_name("operating.md"), PAGE.with_name("security.md")


def block(heading, page=PAGE, index=0) -> str:
    """A block of commands below a heading."""
    text = page.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```sh\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)[index]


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
    until(lambda: re.search(r"\bslow\b", paste(block("Slow subscribers", OPERATING))), "it is told")
    banned = paste(block("Bans", SECURITY))
    assert "sensor-17" in banned and "sends nonsense" in banned
    until(lambda: "sensor-17" not in paste(look[0]), "it has gone")


def test_levels_and_limits_change_at_once(broker, paste):
    levels = paste(block("Logging", OPERATING))
    assert levels.split() == ["debug", "info"]
    assert "Log level changed" in broker.log()
    paste(block("Change one key", PAGE.with_name("configuring.md")).replace("north-2", "skein@127.0.0.1"))
    lines = paste("skein config set listeners.tcp.default.max_connections 50000\nskein config show").splitlines()
    assert any(re.search(r"tcp.default.max_connections = 50000 +# changed by local at 20", line) for line in lines), lines


def test_a_week_is_read(paste):
    said = paste(block("Metric history", OPERATING))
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


def test_an_installed_broker_gets_its_first_user(broker, paste):
    settings = re.search(r"```hocon\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    broker.text += settings.replace("0.0.0.0:1883", f"{HOST}:{broker.port}")
    broker.config_file()
    paste(block("Add a user"))
    until(lambda: "config_read" in broker.log(), "the reload is logged")
    publish = f"mosquitto_pub -p {broker.port} -t a -n"
    paste(f"{publish} -u alice -P 'open sesame' && ! {publish}")


def test_the_pages_on_users_rules_and_certificates_work_in_order(broker, paste):
    users, acl = re.findall(r"^```hocon\n(.*?)^```$", SECURITY.read_text(), re.DOTALL | re.MULTILINE)
    for heading, index, settings in [("Users", 0, users), ("Users", 1, ""), ("ACL rules", 0, acl)]:
        broker.text += settings
        broker.config_file()
        paste(block(heading, SECURITY, index).replace("mosquitto_pub ", f"mosquitto_pub -p {broker.port} "))
    page, port = PAGE.with_name("device-certificates.md"), free_port()
    (broker.folder / "certs").symlink_to(transports.certificates())
    paste(block("Create a CA", page) + block("Issue a certificate", page))
    require = block("Require certificates", page).replace("0.0.0.0", HOST).replace("8884", str(port))
    paste(require)

    publish = require.splitlines()[-1] + " -V 5 2>&1"
    assert paste(publish) == ""
    assert "Not authorized" in paste(publish.replace("devices/pump-7", "devices/pump-8"))
    paste(block("Revoke a certificate", page))
    assert "Banned" in paste(f"! {publish}")


def test_the_online_status_follows_the_device(broker, paste):
    page, heading = PAGE.with_name("online-status.md"), "Publish the status with a will"
    command = f"exec {block(heading, page).strip()} -p {broker.port}"
    status = block(heading, page, 1).strip() + " -C 1"
    with subprocess.Popen(["bash", "-c", command], stdin=subprocess.PIPE, bufsize=0) as device:
        try:
            device.stdin.write(b"online\n")
            assert paste(status) == "devices/pump-7/status online\n"
        finally:
            device.kill()
    until(lambda: paste(status) == "devices/pump-7/status offline\n", "the will is retained")
