"""What keeps and what removes the messages of a device that is offline for long.

`SKEIN_BIN=PROGRAM python test_sleeping_devices.py` writes the sample. Keep it unchanged once 0.6.0 is released.
"""

import json
import re
import tarfile
import tempfile
from pathlib import Path

import pytest

import old_cluster
import wire
from bridges import ok
from broker import HOST, Broker, free_port, until
from datagrams import gateway
from replicated import SMALL, join, wait_until_replicated

pytestmark = pytest.mark.skein
EXPIRY, GATEWAY_EXPIRY = "mqtt.session_expiry_interval", "gateway.mqttsn.session_expiry_interval"
SAMPLE = old_cluster.SAMPLES / "0.6.0-upgraded.tar.xz"


def skein(broker, *arguments):
    ran = broker.cli(*arguments, "--config", str(broker.config_file()))
    assert ran.returncode == 0, ran
    return ran.stdout


def shown(broker, key):
    """The line of `skein config show` for a key, if it has one."""
    return next((it for it in skein(broker, "config", "show").splitlines() if it.startswith(f"{key} ")), "")


def sleeping(broker, name, topic):
    device = broker.client(name, wire.V311, clean=False)
    device.subscribe((topic, 1))
    device.disconnect()


def loss_alarm(broker):
    def message():
        # A request for the current rates makes the broker sample each second.
        ok(broker, "GET", "/monitor_current")
        active = ok(broker, "GET", "/alarms?activated=true")["data"]
        return next((it["message"] for it in active if it["name"] == "messages_dropped"), None)

    return until(message, "the alarm", 30, pause=0.3)


def test_a_new_broker_keeps_sessions_for_14_days_and_extends_them(broker):
    sleeping(broker, "valve", "t")
    assert broker.terminate() == 0
    broker.start()
    assert ok(broker, "GET", "/clients/valve")["expiry_interval"] == 14 * 86400
    skein(broker, "config", "set", EXPIRY, "30d")
    assert ok(broker, "GET", "/clients/valve")["expiry_interval"] == 30 * 86400


def test_a_session_that_expires_with_a_command_raises_an_alarm_that_names_the_setting(start):
    broker = start({EXPIRY: "1s"})
    device = broker.client("valve", wire.V311, clean=False)
    device.subscribe(("t", 1))
    assert broker.client("p").publish("t", "close", 1).code == 0
    device.close()
    assert re.search(f"session_timeout: 1.*{EXPIRY}", loss_alarm(broker))
    until(lambda: re.search("WARN.*messages_lost.*session_timeout.*valve", broker.log()), "the loss is logged")


def test_the_longest_queue_loses_first_and_is_named(start):
    broker = start({"store.max_waiting_bytes": "1MB"})
    for name in ("forgotten", "valve"):
        sleeping(broker, name, name)
    publisher = broker.client("p")
    publisher.publish_many(("forgotten", "x" * 20_000) for _ in range(60))
    publisher.publish_many(("valve", "y" * 20_000) for _ in range(10))
    assert "`forgotten`" in loss_alarm(broker)
    rows = map(json.loads, skein(broker, "clients", "list", "--longest", "--limit", "2", "--json").splitlines())
    assert [it["clientid"] for it in rows] == ["forgotten", "valve"]
    device = broker.client("valve", wire.V311, clean=False)
    assert [len(device.message().payload) for _ in range(10)] == [20_000] * 10


def test_an_upgraded_broker_keeps_two_hours_until_its_operator_decides(start, tmp_path):
    with tarfile.open(old_cluster.SAMPLES / "0.1.0.tar.xz") as archive:
        archive.extractall(tmp_path)
    own = {"node.data_dir": str(tmp_path / "n0")}
    # The sample is that of a cluster node, so only its users are kept.
    (tmp_path / "n0/store").rename(tmp_path / "store")
    broker = start(own | gateway("mqttsn")[0])
    for key in (EXPIRY, GATEWAY_EXPIRY):
        assert re.search("2h.*upgrade", shown(broker, key))
    assert broker.terminate() == 0
    # The file takes precedence, and the kept default does not bring back a gateway.
    broker = start(own | {EXPIRY: "3d"})
    assert "3d" in shown(broker, EXPIRY)
    assert not shown(broker, GATEWAY_EXPIRY)
    skein(broker, "config", "reset", EXPIRY)
    assert broker.terminate() == 0
    assert "14d" in shown(start(own), EXPIRY)


def test_an_upgraded_cluster_shares_two_hours_with_new_nodes_and_resets_it_everywhere(start, tmp_path):
    absent_target = f"http://{HOST}:{free_port()}"
    settings = old_cluster.unpack("0.4.0", tmp_path, absent_target)
    nodes = [old_cluster.start_old(start, it | SMALL) for it in settings]
    wait_until_replicated(nodes)
    # The cluster's rule needs the action of the configuration file.
    bridge = {key: value for key, value in settings[0].items() if key.startswith(("actions", "connectors"))}
    nodes.append(join(start, nodes[0], "n3", bridge | SMALL))
    for node in nodes:
        node.expect_log("bridge_down|partitions_too_few")

    def all_have(pattern):
        return all(re.search(pattern, shown(it, EXPIRY)) for it in nodes)

    def is_shared(node):
        changes = json.loads((tmp_path / node.settings["node.name"] / "changes.json").read_text())
        return changes[EXPIRY].get("scope", "").startswith("cluster:")

    until(lambda: all_have("2h.*upgrade") and all(map(is_shared, nodes[:3])), "all share it", 30, 0.3)
    skein(nodes[3], "config", "reset", EXPIRY)
    until(lambda: all_have("14d"), "all have the default", 30, 0.3)


def test_a_stored_session_and_kept_default_of_0_6_0_open(start, tmp_path):
    with tarfile.open(SAMPLE) as archive:
        archive.extractall(tmp_path)
    own = {"node.data_dir": str(tmp_path / "upgraded")}
    # The session's two hours are long over, so it lasts only if its record lets the setting extend it.
    broker = start(own | {EXPIRY: "infinity"})
    assert broker.client("valve", wire.V311, clean=False).message().payload == b"open"
    assert broker.terminate() == 0
    assert re.search("2h.*upgrade", shown(start(own), EXPIRY))


def write_sample(folder):
    data_dir = folder / "upgraded"
    broker = Broker(folder, {"node.data_dir": str(data_dir)})
    assert broker.start().terminate() == 0
    # Without the marker, the directory counts as that of an earlier release.
    (data_dir / "defaults").unlink()
    sleeping(broker.start(), "valve", "valve")
    assert broker.client("p").publish("valve", "open", 1).code == 0
    assert broker.terminate() == 0
    with tarfile.open(SAMPLE, "w:xz") as archive:
        archive.add(data_dir, data_dir.name, filter=old_cluster.anonymous)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        write_sample(Path(work))
