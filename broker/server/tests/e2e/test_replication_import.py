"""Data from outside the partition map is imported: after an upgrade, a conversion, a restore or a repair."""

import json
import shutil
import signal
from pathlib import Path

import pytest

import http_target
import old_cluster
import wire
from bridges import ok
from broker import HOST, free_port, until
from old_cluster import EVE, FOREVER, LONG_QUEUE, start_old
from replicated import (
    SMALL,
    client_led_by,
    collect,
    connect,
    form,
    start_all,
    store_session,
    suspend,
    try_connect,
    wait_until_replicated,
    wait_until_serving,
    wait_until_settled,
)
from streams import declare, stored
from test_backup import data
from test_persistence import end
from test_replication_recovery import wait_for_recovery

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
target = http_target.target


def wait_until_imported(nodes):
    folders = [Path(it.settings["node.data_dir"]) for it in nodes]
    until(lambda: not any(any(it.glob("imports/*")) for it in folders), "the imports are done", 60, 0.1)
    wait_until_settled(nodes)


def drain(node, client_id, count, **arguments):
    """The whole queue of a session, which must have `count` messages."""
    client = connect(node, client_id, **arguments)
    assert client.resumed, client_id
    payloads = [it.decode() for it in client.payloads(count)]
    client.quiet()
    client.disconnect()
    return payloads


@pytest.mark.parametrize(
    ("release", "more"),
    [
        pytest.param("0.1.0", SMALL, marks=pytest.mark.variant),
        ("0.2.0", SMALL),
        pytest.param("0.2.0", {}, marks=pytest.mark.slow),
    ],
    ids=["0.1.0", "0.2.0", "defaults"],
)
def test_the_directories_of_a_released_cluster_open_whole(start, tmp_path, target, release, more):
    target.start()
    settings = old_cluster.unpack(release, tmp_path, target.url)
    nodes = [start_old(start, it | more) for it in settings]
    wait_until_imported(nodes)
    node = nodes[0]
    for device in old_cluster.DEVICES:
        assert drain(node, device, 2, **FOREVER) == ["1", "2"]
    assert drain(node, "long", len(LONG_QUEUE), **FOREVER) == LONG_QUEUE
    assert drain(node, "away", 4, **FOREVER) == ["queued", "spooled 1", "spooled 2", "spooled 3"]
    assert drain(node, "member", 2, **FOREVER) == ["queued", "spooled"]
    assert drain(node, "late", 1, **FOREVER) == ["delayed"]
    assert sorted(drain(node, "twice", 2, **FOREVER)) == ["first", "second"]
    assert [it["topic"] for it in ok(node, "GET", "/clients/twice/subscriptions")] == ["second"]

    sender = connect(nodes[2], "sender", **FOREVER)
    sender.send(wire.publish("once", "once", 2, 7, dup=True))
    sender.expect(wire.PUBREC)
    sender.publish("once", "next", 2)
    assert drain(node, "once", 2, **FOREVER) == ["once", "next"]
    receiver = connect(node, "receiver", **FOREVER)
    resent = {it.packet_id: it.kind for it in (receiver.recv(), receiver.recv())}
    released, sent = json.loads((tmp_path / "packet_ids").read_text())
    assert resent == {released: wire.PUBREL, sent: wire.PUBLISH}

    reader = nodes[2].client("reader", **EVE)
    reader.subscribe(("retained", 0))
    assert reader.message().payload == b"kept"
    if release != "0.1.0":
        reader.publish("bridged", "new", 1)
        assert sorted(target.bodies(4)) == [b"0", b"1", b"2", b"new"]


@pytest.mark.slow
def test_an_interrupted_upgrade_waits_for_every_node_and_repeats_nothing(start, tmp_path):
    settings = [it | SMALL | {"cluster.session_wait": "3s"} for it in old_cluster.unpack("0.1.0", tmp_path, None)]
    nodes = [start_old(start, it) for it in settings[:2]]
    until(lambda: ok(nodes[0], "GET", "/clients?clientid=device-0")["data"], "the import is under way", 60, 0.1)
    assert try_connect(nodes[0], "away", **FOREVER) is None
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(ready=False)
    nodes.append(start_old(start, settings[2]))
    wait_until_imported(nodes)
    for device in old_cluster.DEVICES:
        assert drain(nodes[0], device, 2, **FOREVER) == ["1", "2"]
    assert drain(nodes[0], "long", len(LONG_QUEUE), **FOREVER) == LONG_QUEUE
    assert drain(nodes[0], "away", 4, **FOREVER)[0] == "queued"


def fill(node):
    devices = [store_session(node, f"d{number}", ("q", 1)) for number in range(8)]
    declare(node)
    node.client("p").publish_many([("q", "1"), ("t/0", "streamed"), ("$delayed/3600/q", "later")])
    return devices


def assert_state(node, devices, payloads):
    for device in devices:
        assert drain(node, device, len(payloads)) == payloads
    assert len(ok(node, "GET", "/mqtt/delayed/messages")["data"]) == 1
    assert stored(node) == [b"streamed"]


def archive(node):
    name = ok(node, "POST", "/data/export")["filename"]
    return str(shutil.move(node.folder / "data/archives" / name, node.folder))


@pytest.mark.variant
def test_archives_of_all_replicas_restore_a_cluster_or_a_single_broker(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    devices = fill(nodes[0])
    with connect(nodes[0], "grows") as client:
        archives = [archive(nodes[0])]
        client.subscribe(("more", 1))
    nodes[0].client("p").publish("q", "2", 1)
    archives += map(archive, nodes[1:])
    for node in nodes:
        node.kill()
    for node, file in zip(nodes, archives, strict=True):
        shutil.rmtree(node.folder / "data")
        data(node, 0, "import", "--data-dir", "data", "--from", file, "--confirm")
    # The oldest copy comes first.
    nodes[0].settings["cluster.join_wait"] = "0s"
    wait_until_imported([nodes[0].start()])
    start_all(nodes[1:])
    wait_until_imported(nodes)
    assert_state(nodes[1], devices, ["1", "2"])
    assert [it["topic"] for it in ok(nodes[1], "GET", "/clients/grows/subscriptions")] == ["more"]
    data(idle, 0, "import", "--data-dir", "data", "--from", archives[2])
    assert_state(idle.start(), devices, ["1", "2"])


@pytest.mark.variant
def test_a_repaired_or_restored_node_brings_nothing_back_into_a_healthy_cluster(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    devices, node = fill(nodes[0]), nodes[2]
    file = archive(node)
    end(node, False)
    wait_until_serving(nodes[:2])
    assert_state(nodes[0], devices, ["1"])
    data(node, 0, "repair", "--data-dir", "data", "--to", "repaired")
    data(node, 0, "import", "--data-dir", "repaired", "--from", file, "--reason", "mistake")
    node.settings["node.data_dir"] = str(node.folder / "repaired")
    node.start()
    wait_until_imported(nodes)
    node.client("p").publish("q", "2", 1)
    assert_state(node, devices, ["2"])


@pytest.mark.slow
def test_the_copies_return_when_every_replica_has_lost_data(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    devices = fill(nodes[0])
    for node in nodes:
        node.kill()
        node.expect_log("damaged_store_kept|shard_halted|store_mending")
        # As after a compaction has found a damaged table.
        (node.folder / "data/store/damaged").touch()
    start_all(nodes)
    wait_until_imported(nodes)
    assert_state(nodes[0], devices, ["1"])


@pytest.mark.variant
def test_a_standalone_broker_becomes_a_node_with_its_data(broker):
    devices = fill(broker)
    end(broker, False)
    broker.cli("cluster", "keygen", "key")
    broker.settings |= {"cluster.key_file": "key", "cluster.bind": f"{HOST}:{free_port()}"}
    wait_until_imported([broker.start()])
    end(broker, True)
    assert_state(broker.start(), devices, ["1"])


def test_nodes_without_a_store_replicate_in_memory(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL | {"store.enabled": False, "store.memory_bytes": "8MB"})
    device = store_session(nodes[0], client_led_by(nodes, nodes[0]), ("q", 1))
    # Enough to flush a memtable.
    sent = [f"{number:0200000}" for number in range(100)]
    nodes[0].client("p").publish_many(("q", it) for it in sent)
    for node in nodes:
        node.kill()
        node.start()
        wait_until_replicated(nodes)
    assert collect(nodes[0], device, len(sent)) == sent
    assert not any((it.folder / "data" / name).exists() for it in nodes for name in ("store", "CURRENT"))


@pytest.mark.slow
def test_two_recovered_sides_keep_their_common_stream_messages_once(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL | {"cluster.recover_after": "1s"}, shards=(1, 2))
    declare(nodes[0])
    nodes[0].client("p").publish("t/0", "common", 1)
    try:
        for index, node in enumerate(nodes):
            suspend(nodes[1 - index])
            node.process.send_signal(signal.SIGCONT)
            wait_for_recovery(node)
            assert connect(node, f"p{index}").publish("t/0", str(index), 1).code == 0
    finally:
        for node in nodes:
            node.process.send_signal(signal.SIGCONT)
    until(lambda: any("import_finished" in it.log() for it in nodes), "one side is imported", 60, 0.1)
    wait_until_imported(nodes)
    assert sorted(stored(nodes[0])) == [b"0", b"1", b"common"]
