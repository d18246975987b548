"""The data directories and archives of a version with replication stay readable.

`SKEIN_BIN=PROGRAM python test_stored_formats.py VERSION` writes a sample. Keep those of released versions unchanged.
"""

import json
import sys
import tempfile
import time
from pathlib import Path

import pytest

import http_target
import old_cluster
import wire
from bridges import await_metrics, ok, republish, rule
from broker import HOST, Broker, free_port, until
from old_cluster import DEVICES, EVE, FOREVER
from replicated import SMALL, status, store_session, wait_for_partitions, wait_until_settled
from streams import await_stats, declare, numbers, stored, subscriber
from test_backup import data
from test_replication_import import drain

pytestmark = [pytest.mark.skein, pytest.mark.storage]
target = http_target.target
BEFORE_LEVEL_4 = ["0.3.0", "0.4.0", "0.5.0", "0.6.0"]
RELEASES = [*BEFORE_LEVEL_4, "0.7.0"]
# Enough messages for a topic index.
INDEXED = 1100
# A message that is large enough for the partitions of its sessions to share one copy.
BROADCAST, FLEET = "broadcast." * 200, [f"fleet-{number}" for number in range(20)]


def add_level_2_records(node: Broker) -> None:
    """Adds what the samples have from 0.4.0 on: a topic index, a dead letter and a pooled body."""
    declare(node, name="indexed", topic_filter="i/#", data_retention_period="infinity")
    declare(node, "queue", "failing", "f", max_deliveries=1, dead_letter_ttl="infinity")
    publisher, worker = node.client("p", **EVE), subscriber(node, "$queue/failing", **EVE)
    publisher.publish_many((f"i/{number % 100}", str(number)) for number in range(INDEXED))
    assert publisher.publish("f", "dead", 1).code == 0
    worker.send(wire.ack(wire.PUBACK, worker.expect(wire.PUBLISH).packet_id, 0x80))
    await_stats(node, "/queue/failing", messages=0, stored_dead_letters=1)
    for device in FLEET:
        store_session(node, device, ("fleet", 1), **FOREVER)
    assert publisher.publish("fleet", BROADCAST, 1).code == 0
    # The API does not show when the index is written.
    time.sleep(2)


def assert_level_2_records(node: Broker) -> None:
    for device in FLEET:
        assert drain(node, device, 1, **FOREVER) == [BROADCAST]
    for topic_filter in ("i/7", "%2B/7"):
        assert stored(node, "/stream/indexed", f"topic={topic_filter}") == numbers(7, INDEXED, 100)
    assert ok(node, "POST", "/queue/failing/dead_letters/replay") == {"count": 1, "remaining": 0}
    assert stored(node, "/queue/failing") == [b"dead"]


def add_level_4_records(node: Broker) -> None:
    """Adds what the samples have from 0.7.0 on: the dead letter of a rule, and the setting that keeps it."""
    ok(node, "PUT", "/configs", {"rule_engine.dead_letter_ttl": "infinity"})
    rule(node, 'SELECT payload.n AS payload FROM "json"', republish("parsed"), name="parse")
    assert node.client("p", **EVE).publish("json", "{", 1).code < 0x80
    await_metrics(node, "/rules/parse", {"dead_letters": 1})


def assert_level_4_records(node: Broker) -> None:
    await_metrics(node, "/rules/parse", {"dead_letters": 1})
    watcher = subscriber(node, "parsed", **EVE)
    ok(node, "PUT", "/rules/parse", {"sql": 'SELECT payload FROM "json"'})
    assert ok(node, "POST", "/rules/parse/dead_letters/replay") == {"count": 1, "remaining": 0}
    assert watcher.payloads(1) == [b"{"]


def fill(node):
    ok(node, "POST", "/authentication/password_based:built_in_database/users", {"user_id": "eve", "password": "x"})
    add_level_2_records(node)
    add_level_4_records(node)
    kept = {"data_retention_period": "infinity"}
    declare(node, **kept)
    declare(node, name="last", is_lastvalue=True, **kept)
    declare(node, "queue", "q", **kept)
    rule(node, 'SELECT payload FROM "t/#"', "http:a")
    for device in DEVICES:
        store_session(node, device, ("t/#", 2), **FOREVER)
    store_session(node, "late", ("late", 1), **FOREVER)
    publisher = node.client("p", **EVE)
    assert publisher.publish("t/0", "1", 1).code == 0
    store_session(node, "reader", ("$stream/s", 1), **FOREVER)
    assert publisher.publish("t/0", "2", 2).code == 0
    await_stats(node, "/stream/last", messages=1)
    assert publisher.publish("$delayed/10/late", "delayed", 1).code == 0


def assert_filled(node, target, leaders_have_moved=False):
    for device in DEVICES:
        assert drain(node, device, 2, **FOREVER) == ["1", "2"]
    assert drain(node, "late", 1, **FOREVER) == ["delayed"]
    assert drain(node, "reader", 1, **FOREVER) == ["2"]
    assert stored(node) == stored(node, "/queue/q") == [b"1", b"2"]
    until(lambda: b"2" in target.bodies(2), "the buffer is delivered", 60)
    bodies = target.bodies(2)
    # An action delivers at least once: a new leader repeats what the previous one had sent but not yet deleted.
    assert (list(dict.fromkeys(bodies)) if leaders_have_moved else bodies) == [b"1", b"2"]
    assert stored(node, "/stream/last") == [b"2"]
    assert node.client("p", **EVE).publish("t/0", "3", 1).code == 0
    until(lambda: stored(node, "/stream/last") == [b"3"], "the key's message is replaced")


def standalone(settings, folder):
    own = {key: value for key, value in settings.items() if not key.startswith("cluster.")}
    return own | {"node.data_dir": str(folder / "single")}


@pytest.mark.cluster
@pytest.mark.parametrize(
    "version", [*(pytest.param(it, marks=pytest.mark.variant) for it in RELEASES[:-2]), *RELEASES[-2:]]
)
def test_the_directories_of_a_killed_cluster_open_under_their_partition_map(start, tmp_path, target, version):
    target.start()
    settings = old_cluster.unpack(version, tmp_path, target.url)
    nodes = [old_cluster.start_old(start, it | SMALL) for it in settings]
    wait_until_settled(nodes)
    assert_filled(nodes[0], target, leaders_have_moved=True)
    if version != "0.3.0":
        assert_level_2_records(nodes[0])
    if version not in BEFORE_LEVEL_4:
        assert_level_4_records(nodes[0])
    assert not any("import_started" in it.log() for it in nodes)


def consensus_file(folder, name):
    return json.loads((folder / "consensus" / name).read_text())


def append_unapplied_update(folder):
    """Adds a log entry of level 1 on two nodes: the third restarts, which skips to version 5000, and then fails."""
    dead = (folder / "n2" / "node").read_text().split()[0]
    for node in (folder / "n0", folder / "n1"):
        stored_map = consensus_file(node, "state.json")["content"]["state"]["partitions"]["map"]
        (registration,) = [it["registration"] for it in stored_map["nodes"] if dead in str(it)]
        registration["member"]["incarnation"] += 1
        commands = [{"Register": registration | {"min_version": 5000}}, {"MarkFailed": registration["member"]}]
        log = consensus_file(node, "log.json")
        last = log["content"]["entries"][-1]["log_id"]
        payload = {"Normal": {"Update": {"base": stored_map["version"], "commands": commands}}}
        log["content"]["entries"].append({"log_id": last | {"index": last["index"] + 1}, "payload": payload})
        (node / "consensus" / "log.json").write_text(json.dumps(log))


@pytest.mark.cluster
@pytest.mark.parametrize(
    "version",
    ["0.3.0", pytest.param("0.4.0", marks=pytest.mark.variant), "0.6.0"],
)
def test_a_majority_raises_an_old_level_and_a_dead_node_returns_later(start, tmp_path, target, version):
    target.start()
    settings = [it | SMALL for it in old_cluster.unpack(version, tmp_path, target.url)]
    if version == "0.3.0":
        append_unapplied_update(tmp_path)
    nodes = [old_cluster.start_old(start, settings[0])]
    nodes[0].expect_log("node_not_ready")
    until(lambda: "feature_level_awaited" in nodes[0].log(), "the first node waits for a majority")
    until(lambda: "no_majority" in nodes[0].log(), "it says that it has none", 30)
    assert consensus_file(tmp_path / "n0", "state.json")["format"] < 4 and not nodes[0].ready()

    nodes.append(old_cluster.start_old(start, settings[1]))
    wait_for_partitions(nodes, lambda it: not it["unavailable"], "two nodes serve all partitions", 60)
    assert consensus_file(tmp_path / "n0", "state.json")["format"] == 4, "the dead node does not hold the level back"
    assert (status(nodes[0])["partitions"]["version"] > 5000) == (version == "0.3.0")
    assert_filled(nodes[0], target, leaders_have_moved=True)
    if version != "0.3.0":
        assert_level_2_records(nodes[0])

    nodes.append(old_cluster.start_old(start, settings[2]))
    wait_until_settled(nodes)
    for device in DEVICES:
        assert drain(nodes[2], device, 1, **FOREVER) == ["3"]
    for index in range(3):
        folder = tmp_path / f"n{index}"
        until(lambda folder=folder: consensus_file(folder, "state.json")["format"] == 4, "the level rises", 30)
    maps = [
        consensus_file(tmp_path / f"n{index}", "state.json")["content"]["state"]["partitions"] for index in range(3)
    ]
    assert maps[0] == maps[1] == maps[2]


@pytest.mark.core_case("single.skein")
@pytest.mark.parametrize("archive", ["n0.skein", "single.skein"])
def test_an_archive_is_restored(start, idle, tmp_path, target, archive):
    target.start()
    settings = old_cluster.unpack("0.3.0", tmp_path, target.url)
    data(idle, 0, "import", "--data-dir", "single", "--from", archive, "--confirm")
    assert_filled(start(standalone(settings[0], tmp_path)), target)


@pytest.mark.parametrize("release", RELEASES[1:])
@pytest.mark.parametrize("archive", ["n0.skein", "single.skein"])
def test_an_archive_with_level_2_records_is_restored(start, idle, tmp_path, target, archive, release):
    target.start()
    settings = old_cluster.unpack(release, tmp_path, target.url)
    data(idle, 0, "check", "--data-dir", "n0")
    data(idle, 0, "import", "--data-dir", "single", "--from", archive, "--confirm")
    node = start(standalone(settings[0], tmp_path))
    assert_filled(node, target)
    assert_level_2_records(node)
    if release not in BEFORE_LEVEL_4:
        assert_level_4_records(node)


def write(version, folder):
    addresses, url = [f"{HOST}:{free_port()}" for _ in range(3)], f"http://{HOST}:{free_port()}"
    members = [old_cluster.settings(folder, addresses, index, url) | SMALL for index in range(3)]
    # The others join later, so that the consensus log has changes of the map.
    members[0]["cluster.join_wait"] = "0s"
    Broker(folder).cli("cluster", "keygen", "key")
    for name, settings in (("n0", members), ("single", [standalone(members[0], folder)])):
        nodes = [Broker(Path(tempfile.mkdtemp(dir=folder)), it) for it in settings]
        try:
            for node in nodes:
                node.start(ready=len(nodes) == 1)
            if len(nodes) > 1:
                wait_until_settled(nodes)
            fill(nodes[0])
            file = ok(nodes[0], "POST", "/data/export")["filename"]
        finally:
            for node in nodes:
                node.kill()
        (folder / name / "archives" / file).rename(folder / f"{name}.skein")
    old_cluster.pack(version, folder, "n0.skein", "single.skein")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        write(sys.argv[1], Path(work))
