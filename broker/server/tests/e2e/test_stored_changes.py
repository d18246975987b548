"""The run-time changes of 0.6.0 load, without removed keys and without the two hours of session expiry that an upgrade kept.

`SKEIN_BIN=PROGRAM python test_stored_changes.py` writes the sample, with the program of 0.6.0. Keep it unchanged.
"""

import shutil
import tempfile
from pathlib import Path

import pytest

import old_cluster
from bridges import ok
from broker import HOST, Broker, free_port, until
from datagrams import gateway
from replicated import SMALL, start_all, wait_until_settled
from restores import restore

pytestmark = [pytest.mark.skein, pytest.mark.storage]
SAMPLE, ARCHIVE = "0.6.0-changes", "n0.skein"
EXPIRY, GATEWAY_EXPIRY = "mqtt.session_expiry_interval", "gateway.mqttsn.session_expiry_interval"
REMOVED, INFLIGHT = "node.max_batch_delay", "mqtt.max_inflight"


def skein(node, *arguments, code=0):
    ran = node.cli(*arguments, "--config", str(node.config_file()))
    assert ran.returncode == code, ran
    return ran.stdout + ran.stderr


def values(node, *keys):
    shown = {line.split()[0]: line.split()[2].strip('"') for line in skein(node, "config", "show").splitlines()}
    return [shown.get(key) for key in keys]


def assert_migrated(node, inflight):
    assert values(node, EXPIRY, GATEWAY_EXPIRY, REMOVED, INFLIGHT) == ["14d", "14d", None, inflight]


@pytest.mark.cluster
def test_a_cluster_starts_changes_and_rolls_back_without_them(start, tmp_path):
    settings = old_cluster.unpack(SAMPLE, tmp_path, None)
    nodes = [old_cluster.start_old(start, it | SMALL | gateway("mqttsn")[0]) for it in settings]
    wait_until_settled(nodes)
    for node in nodes:
        assert_migrated(node, "8")
    assert values(nodes[1], "node.weight") == ["2"]
    nodes[0].expect_log("config_refused")
    assert "has been removed" in skein(nodes[0], "config", "set", REMOVED, "1ms", code=1)
    # The cluster still stores it, although no node applies it.
    skein(nodes[0], "config", "reset", EXPIRY)
    history = ok(nodes[0], "GET", "/config/history")
    assert history[-1]["by"] == "an upgrade of Skein"
    ok(nodes[0], "POST", "/config/rollback", {"version": history[2]["version"]})
    own = ok(nodes[0], "GET", "/config/history?node=n0")
    assert own[0]["keys"] == [REMOVED]
    ok(nodes[0], "POST", "/config/rollback?node=n0", {"version": own[1]["version"]})
    for node in nodes:
        assert_migrated(node, "7")


def test_a_backup_is_restored_without_them(start, tmp_path):
    old_cluster.unpack(SAMPLE, tmp_path, None)
    broker = start(gateway("mqttsn")[0])
    broker.expect_log("settings_replaced")
    skein(broker, "config", "set", INFLIGHT, "9")
    name = ok(broker, "POST", "/data/export")["filename"]
    shutil.copy(tmp_path / ARCHIVE, broker.folder / "data/archives" / name)
    restore(broker, name)
    assert_migrated(broker, "8")


def write(folder):
    addresses = [f"{HOST}:{free_port()}" for _ in range(3)]
    members = [old_cluster.settings(folder, addresses, it, None) | SMALL | gateway("mqttsn")[0] for it in range(3)]
    nodes = [Broker(Path(tempfile.mkdtemp(dir=folder)), it) for it in members]
    Broker(folder).cli("cluster", "keygen", "key")
    try:
        start_all(nodes)
        wait_until_settled(nodes)
        for index, node in enumerate(nodes):
            node.kill()
            # Without the marker, the directory counts as that of an earlier release.
            (folder / f"n{index}/defaults").unlink()
        start_all(nodes)
        until(lambda: all("cluster:" in (folder / f"n{it}/changes.json").read_text() for it in range(3)), "shared", 30)
        for key, value in [(INFLIGHT, "7"), (INFLIGHT, "8"), (REMOVED, "10ms"), (REMOVED, "20ms")]:
            skein(nodes[0], "config", "set", key, value)
        skein(nodes[1], "config", "set", "node", "{max_batch_delay = 10ms, weight = 2}")
        file = ok(nodes[0], "POST", "/data/export")["filename"]
    finally:
        for node in nodes:
            node.kill()
    (folder / "n0/archives" / file).rename(folder / ARCHIVE)
    old_cluster.pack(SAMPLE, folder, ARCHIVE)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        write(Path(work))
