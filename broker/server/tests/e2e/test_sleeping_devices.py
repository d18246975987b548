"""What keeps and what removes the messages of a device that is offline for long.

`SKEIN_BIN=PROGRAM python test_sleeping_devices.py` writes the sample, with the program of 0.6.0. Keep it unchanged.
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
from broker import Broker, until
from datagrams import gateway

pytestmark = [pytest.mark.skein, pytest.mark.storage]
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


def test_one_queue_may_take_half_of_the_disk_budget_and_never_stops_others(start):
    budget = {"store.max_bytes": "64MB", "store.memory_bytes": "8MB", "store.reserve_bytes": 0}
    broker = start(budget | {"node.shards": 4})
    valves = [f"valve-{number}" for number in range(8)]
    for name in ("forgotten", *valves):
        sleeping(broker, name, name)
    publisher, payload = broker.client("p"), "x" * (1 << 18)
    assert {publisher.publish("forgotten", payload, 1).code for _ in range(120)} == {0}
    assert ok(broker, "GET", "/clients/forgotten")["mqueue_len"] == 120
    assert {publisher.publish("forgotten", payload, 1).code for _ in range(200)} == {0}
    assert "`forgotten`" in loss_alarm(broker)
    assert re.search(r"queues .* of 32.0 MiB", skein(broker, "status"))
    assert {publisher.publish(name, payload, 1).code for name in valves * 2} == {0}
    for name in valves:
        assert broker.client(name, wire.V311, clean=False).payloads(2) == [payload.encode()] * 2


def test_a_broker_of_an_earlier_release_gets_14_days(start, tmp_path):
    with tarfile.open(old_cluster.SAMPLES / "0.1.0.tar.xz") as archive:
        archive.extractall(tmp_path)
    # The sample is that of a cluster node, so only its users are kept.
    (tmp_path / "n0/store").rename(tmp_path / "store")
    broker = start({"node.data_dir": str(tmp_path / "n0")} | gateway("mqttsn")[0])
    for key in (EXPIRY, GATEWAY_EXPIRY):
        assert "14d" in shown(broker, key)


def test_the_two_hours_that_0_6_0_kept_are_dropped_and_those_of_an_operator_stay(start, tmp_path):
    with tarfile.open(SAMPLE) as archive:
        archive.extractall(tmp_path)
    own = {"node.data_dir": str(tmp_path / "upgraded")}
    # The sample grows older than any finite interval. Its session lasts only if its record lets the setting extend it.
    broker = start(own | {EXPIRY: "infinity"})
    assert broker.client("valve", wire.V311, clean=False).message().payload == b"open"
    assert broker.terminate() == 0
    broker = start(own)
    assert "14d" in shown(broker, EXPIRY)
    skein(broker, "config", "set", EXPIRY, "2h")
    assert broker.terminate() == 0
    assert "2h" in shown(broker.start(), EXPIRY)
    # Version 1 is that of the upgrade.
    skein(broker, "config", "rollback", "1")
    assert "14d" in shown(broker, EXPIRY)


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
