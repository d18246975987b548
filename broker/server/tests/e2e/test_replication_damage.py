"""A damaged replica is copied again from the others, and the last copy is salvaged."""

import itertools
import os
import re
import shutil
from contextlib import suppress

import pytest

from bridges import alarms, ok
from broker import until
from raw import Closed, Timeout
from replicated import (
    collect,
    connect,
    discard,
    form,
    lose,
    start_all,
    store_session,
    wait_until_replicated,
    wait_until_serving,
)

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
SMALL = {"cluster.partitions": 12}
WARNINGS = "damaged|store_mending|store_unreadable|store_failed|disk_failed|shard_halted|under_replicated"
# One in each partition, so that every leader reads a queue.
DEVICES = [f"device-{number:02}" for number in (0, 1, 2, 4, 9, 11, 14, 24, 26, 29, 31, 32)]
EACH = 10


def payloads(device):
    return [f"<{device}:{number}>".ljust(500, ".") for number in range(EACH)]


def fill_and_kill(nodes, victims):
    """Leaves a queue for each device in the tables of all nodes, and kills `victims`."""
    for device in DEVICES:
        store_session(nodes[0], device, (device, 1))
    nodes[0].client("p").publish_many((device, it) for device in DEVICES for it in payloads(device))

    def has_all(node):
        # A checkpoint moves the write-ahead log into tables.
        done = node.cli("data", "checkpoint", "flush", "--config", str(node.config_file()))
        assert done.returncode == 0, done.stderr
        flushed = node.folder / "data/checkpoints/flush"
        found = b"".join(it.read_bytes() for it in tables(flushed, "queue"))
        shutil.rmtree(flushed)
        return all(payloads(device)[-1].encode() in found for device in DEVICES)

    until(lambda: all(map(has_all, nodes)), "every replica has applied the messages", 60, 0.5)
    for node in nodes:
        node.expect_log(WARNINGS)
    for node in victims:
        node.kill()


def tables(data_dir, family):
    name = re.compile(rb"column\.family\.id.{1,8}?name" + family.encode(), re.DOTALL)
    return [it for it in data_dir.glob("store/records/*.sst") if name.search(it.read_bytes())]


def change(node, device, number):
    """Changes a byte of a queued message."""
    intact = f"<{device}:{number}>".encode()
    for table in tables(node.folder / "data", "queue"):
        table.write_bytes(table.read_bytes().replace(intact, b"=" + intact[1:]))


def zero_sector(path, offset=0):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(bytes(512))


def truncate(node):
    for table in tables(node.folder / "data", "queue"):
        os.truncate(table, table.stat().st_size // 2)


def assert_refilled(node):
    """The node has made neither a second store nor a copy to import."""
    assert "damaged_store_deleted" in node.log()
    assert "store_mending" not in node.log()
    assert "import_started" not in node.log()


def start_and_heal(nodes, damaged):
    for node in damaged:
        node.spawn()
    until(lambda: all("damaged_store_" in it.log() for it in damaged), "the damage is found", 60, 0.2)
    until(lambda: all(it.ready() for it in nodes), "the nodes are ready", 60, 0.2)
    until(lambda: not any(any(it.folder.glob("data/imports/*")) for it in nodes), "the copies are merged", 60, 0.2)
    wait_until_replicated(nodes)
    until(lambda: all("store_damaged" in alarms(it) for it in damaged), "there are alarms", 30, 0.2)


def test_two_damaged_nodes_of_three_are_refilled(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    fill_and_kill(nodes, nodes[1:])
    for device in DEVICES:
        change(nodes[1], device, 3)
    for table in (nodes[2].folder / "data/store/records").glob("*.sst"):
        zero_sector(table)
    start_and_heal(nodes, nodes[1:])
    assert "block_damaged" not in nodes[0].log()
    for node in nodes[1:]:
        assert_refilled(node)
    assert not any((it.folder / "data/imports.damaged").exists() for it in nodes)
    lose(nodes[0])
    for device in DEVICES:
        assert collect(nodes[1], device, EACH) == payloads(device)


def test_a_refill_after_a_damaged_log_reports_no_lost_writes(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    node, intact = nodes[2], f"<{DEVICES[0]}:3>".encode()
    store_session(nodes[0], DEVICES[0], (DEVICES[0], 1))
    for payload in payloads(DEVICES[0]):
        nodes[0].client("p").publish(DEVICES[0], payload, 1)
    for each in nodes:
        each.expect_log("damaged_store_deleted|store_damaged|shard_halted|under_replicated")
    node.kill()
    for log in node.folder.glob("data/store/records/*.log"):
        log.write_bytes(log.read_bytes().replace(intact, b"=" + intact[1:]))
    start_and_heal(nodes, [node])
    assert_refilled(node)
    assert "wal_damaged" not in node.log()
    assert collect(node, DEVICES[0], EACH) == payloads(DEVICES[0])


def test_the_only_two_copies_complete_each_other(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL, shards=(1, 2))
    fill_and_kill(nodes, nodes)
    for index, node in enumerate(nodes):
        for device in DEVICES[index::2]:
            change(node, device, 3)
    start_and_heal(nodes, nodes)
    for device in DEVICES:
        assert sorted(collect(nodes[0], device, EACH)) == payloads(device)


def test_the_last_copy_is_salvaged_and_its_damaged_table_is_kept(start, tmp_path, idle):
    (node,) = nodes = form(start, tmp_path, idle, SMALL, shards=(2,))
    fill_and_kill(nodes, nodes)
    change(node, DEVICES[0], 3)
    start_and_heal(nodes, nodes)
    for device in DEVICES:
        intact = [it for it in payloads(device) if not it.startswith(f"<{DEVICES[0]}:3>")]
        assert collect(node, device, len(intact)) == intact
    (kept,) = node.folder.glob("data/store/records.damaged/*/*.sst")
    assert f"={DEVICES[0]}:3>".encode() in kept.read_bytes()
    assert any(node.folder.glob("data/imports.damaged/*/*/CURRENT"))


@pytest.mark.variant
def test_the_last_copy_takes_no_publish_until_its_sessions_are_back(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL | {"cluster.replicas": 1})
    # They make the import long enough to publish during it.
    for number in range(300):
        store_session(nodes[0], f"idle-{number}", *((f"idle/{number}/{it}", 1) for it in range(100)))
    for device in DEVICES:
        store_session(nodes[0], device, (device, 1))
    for node in nodes:
        node.expect_log(WARNINGS)
    nodes[2].kill()
    (nodes[2].folder / "data/store/damaged").touch()
    nodes[2].spawn()
    acknowledged = {device: [] for device in DEVICES}
    numbers = itertools.count()

    def publish_until_imported():
        with suppress(Closed, Timeout, TimeoutError, ConnectionError), nodes[0].client("p") as client:
            for device in DEVICES:
                payload = str(next(numbers))
                if client.publish(device, payload, 1).code < 0x80:
                    acknowledged[device].append(payload)
        return "import_finished" in nodes[2].log()

    until(publish_until_imported, "the sessions are imported", 60, 0.01)
    wait_until_replicated(nodes)
    nodes[0].client("p").publish_many((device, "last") for device in DEVICES)
    for device, expected in acknowledged.items():
        with connect(nodes[0], device) as client:
            received = set()
            while "last" not in received:
                packet = client.recv(30)
                received.add(packet.payload.decode())
                client.acknowledge(packet)
        assert received >= set(expected), device


@pytest.mark.variant
def test_a_damaged_node_of_a_pair_waits_for_the_intact_one(start, tmp_path, idle):
    damaged, intact = nodes = form(start, tmp_path, idle, SMALL | {"cluster.recover_after": "1s"}, shards=(1, 2))
    fill_and_kill(nodes, nodes)
    truncate(damaged)
    damaged.spawn()
    until(lambda: "copies_checking" in damaged.log(), "the damage is found", 60, 0.2)
    intact.settings["cluster.recover_after"] = "infinity"
    intact.spawn()
    until(lambda: all(it.ready() for it in nodes), "the nodes are ready", 60, 0.2)
    wait_until_replicated(nodes)
    assert_refilled(damaged)
    for device in DEVICES:
        assert collect(damaged, device, EACH) == payloads(device)


@pytest.mark.variant
def test_a_returning_node_keeps_its_copy_although_the_recovery_was_lossless(start, tmp_path, idle):
    survivor, other = nodes = form(start, tmp_path, idle, SMALL | {"cluster.recover_after": "1s"}, shards=(1, 2))
    fill_and_kill(nodes, nodes)
    for device in DEVICES:
        change(survivor, device, 3)
    survivor.expect_log("config_recovered")
    survivor.start()
    assert "config_recovered" in survivor.log()
    other.settings["cluster.recover_after"] = "infinity"
    survivor.settings["cluster.recover_after"] = "infinity"
    other.spawn()
    until(lambda: all("import_finished" in it.log() for it in nodes), "the copies are merged", 60, 0.2)
    wait_until_replicated(nodes)
    for device in DEVICES:
        assert sorted(collect(other, device, EACH)) == payloads(device)


def test_the_last_copy_leaves_the_loss_of_a_table_to_the_operator(start, tmp_path, idle):
    (node,) = nodes = form(start, tmp_path, idle, SMALL, shards=(2,))
    fill_and_kill(nodes, nodes)
    intact = {it: it.read_bytes() for it in tables(node.folder / "data", "queue")}
    truncate(node)
    node.expect_log("store_not_mended")
    node.spawn()
    assert node.process.wait(60) == 1
    assert "`skein data repair` saves what is readable" in node.log()
    for table, content in intact.items():
        table.write_bytes(content)
    start_and_heal(nodes, nodes)
    for device in DEVICES:
        assert collect(node, device, EACH) == payloads(device)


def repair_offline(node):
    """Replaces the data directory with the result of `skein data repair`."""
    done = node.cli("data", "repair", "--data-dir", "data", "--to", "repaired")
    assert "whose number is unknown" in done.stdout and " 0 records" not in done.stdout, done
    shutil.rmtree(node.folder / "data")
    (node.folder / "repaired").rename(node.folder / "data")


@pytest.mark.parametrize(
    ("files", "is_offline"),
    [
        pytest.param("*.sst", False, marks=pytest.mark.variant),
        pytest.param("MANIFEST-*", False, marks=pytest.mark.variant),
        ("MANIFEST-*", True),
    ],
)
def test_a_repair_beside_intact_peers_brings_nothing_back(start, tmp_path, idle, files, is_offline):
    nodes = form(start, tmp_path, idle, SMALL)
    node, (delivered, ended, *queued) = nodes[2], DEVICES
    fill_and_kill(nodes, [node])
    wait_until_serving(nodes[:2])
    assert collect(nodes[0], delivered, EACH) == payloads(delivered)
    discard(connect(nodes[0], ended, clean=True))
    for file in [*node.folder.glob(f"data/store/records/{files}"), node.folder / "data/partition-map-id"]:
        zero_sector(file)
    if is_offline:
        repair_offline(node)
        start_all([node])
        until(lambda: "import_finished" in node.log(), "the copy is merged", 60, 0.2)
        wait_until_replicated(nodes)
    else:
        start_and_heal(nodes, [node])
        assert_refilled(node)
    # Session Present would also be set by a connection attempt that was repeated because its partition moved.
    store_session(node, ended, ("new", 1))
    node.client("p").publish_many([(ended, "for the old subscription"), ("new", "last"), (delivered, "last")])
    assert collect(node, ended, 1) == ["last"]
    assert collect(node, delivered, 1) == ["last"]
    for device in queued:
        assert collect(node, device, EACH) == payloads(device)


def test_a_node_gets_its_id_its_map_and_its_bans_back(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL | {"cluster.join_wait": "1s"})
    node, data = nodes[2], nodes[2].folder / "data"
    ok(nodes[0], "POST", "/banned", {"as": "clientid", "who": "mallory"})
    until(lambda: ok(node, "GET", "/banned")["data"], "the ban is replicated")
    node.kill()
    node.expect_log(WARNINGS)
    identity = (data / "node").read_text()
    (data / "node").write_text(("1" if identity[0] == "0" else "0") + identity[1:])
    state = data / "consensus/state.json"
    state.write_text(re.sub(r'"revision":\d', '"revision":99', state.read_text(), count=1))
    for manifest in data.glob("bans/MANIFEST-*"):
        zero_sector(manifest)
    start_all([node])
    assert [it["who"] for it in ok(node, "GET", "/banned")["data"]] == ["mallory"]
    assert all(it in node.log() for it in ("node_id_damaged", "config_log_damaged", "database_damaged"))
    assert (data / "node").read_text().split()[0] == identity.split()[0]
    wait_until_replicated(nodes)


@pytest.mark.parametrize(
    "shards", [pytest.param((1, 2, 1), marks=pytest.mark.variant), (2,)], ids=["replicated", "last_copy"]
)
def test_a_changed_map_id_neither_loses_nor_repeats_messages(start, tmp_path, idle, shards):
    nodes = form(start, tmp_path, idle, SMALL, shards=shards)
    node = nodes[-1]
    fill_and_kill(nodes, [node])
    file = node.folder / "data/partition-map-id"
    intact = file.read_text()
    file.write_text(intact.replace('"created_ms":1', '"created_ms":2'))
    queued = DEVICES
    if len(nodes) > 1:
        queued = DEVICES[1:]
        assert collect(nodes[0], DEVICES[0], EACH) == payloads(DEVICES[0])
    start_all([node])
    until(lambda: file.read_text() == intact, "the node follows the map again", 60, 0.2)
    until(lambda: not any(node.folder.glob("data/imports/*")), "the copy is merged", 60, 0.2)
    wait_until_replicated(nodes)
    assert "map_id_damaged" in node.log()
    node.client("p").publish_many((device, "last") for device in DEVICES)
    for device in DEVICES:
        expected = (payloads(device) if device in queued else []) + ["last"]
        assert collect(node, device, len(expected)) == expected
