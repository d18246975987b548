"""A damaged entry of an action's buffer is quarantined, and harms no other."""

import pytest

import http_target
from bridges import alarms, await_metrics
from broker import until
from http_target import ACTION, bridge, publish
from replicated import form, start_all, wait_until_settled
from test_backup import data
from test_persistence import again, end

pytestmark = [pytest.mark.skein, pytest.mark.integration]
target = http_target.target

ALARM = "store_damaged/records"
WARNINGS = "damaged|quarantin|rewrit|bridge_down|http:[ac]|partitions_under_replicated"
FLIPPED, MALFORMED = b"flipped payload", b"malformed payload"
SENT = [b"first", FLIPPED, b"second", MALFORMED, b"third"]
INTACT = [b"first", b"second", b"third"]
# Adding the generator polynomial of CRC-32C to a record leaves its checksum valid.
POLYNOMIAL = 0x105EC76F1
STRING_TAG = 6


def tables(node):
    return list((node.folder / "data/store/records").glob("*.sst"))


def buffer_tables(node):
    # A table names its column family. This leaves out the partitions' logs.
    return [it for it in tables(node) if b"buffers" in it.read_bytes()]


def has_applied(node):
    """Whether the entries up to MALFORMED are in the buffer, after a restart has emptied the write-ahead log."""
    try:
        files = [*(node.folder / "data/store/records").glob("*.log"), *buffer_tables(node)]
        # Or the next entry, because a block of the write-ahead log can end within a payload.
        return any(payload in it.read_bytes() for it in files for payload in (MALFORMED, SENT[-1]))
    except FileNotFoundError:
        # A compaction has deleted a table.
        return False


def damage(node, intact, mask):
    """Flips the bits of `mask` in `intact`, in the tables of a stopped node, and returns the damaged bytes."""
    changed = (int.from_bytes(intact, "little") ^ mask).to_bytes(len(intact), "little")
    found = [it for it in buffer_tables(node) if intact in it.read_bytes()]
    assert found
    for table in found:
        table.write_bytes(table.read_bytes().replace(intact, changed, 1))
    return changed


def rebuild(node):
    """Starts the node as after a compaction has found a damaged table."""
    (node.folder / "data/store/damaged").touch()
    node.start()


def damage_two(node):
    encoded = bytes([STRING_TAG, len(MALFORMED)]) + MALFORMED
    return [damage(node, FLIPPED, 1), damage(node, encoded, POLYNOMIAL)]


def assert_two_are_quarantined(node):
    reasons = sorted(it["wrong"] for it in data(node, 1, "check", "--data-dir", "data")["quarantined"])
    assert reasons == ["damaged: checksum does not match", "the rule output in it can't be decoded"]


def await_quarantine(node, count):
    until(lambda: node.metrics()["skein_store_quarantined"] == count, "the entries are quarantined", 60, 0.2)


def buffer_and_stop(broker, target, *payloads):
    broker.expect_log(WARNINGS)
    bridge(broker, target)
    publish(broker, *payloads)
    # A start moves the write-ahead log into tables.
    end(again(broker, False), False)


def test_damaged_entries_are_quarantined_with_their_data(broker, target):
    buffer_and_stop(broker, target, *SENT)
    damaged = damage_two(broker)
    target.start()
    rebuild(broker)
    assert target.bodies(3) == INTACT
    await_metrics(broker, ACTION, {"success": 3, "queuing": 0, "queuing_bytes": 0, "dead_letters": 0})
    await_quarantine(broker, 2)
    again(broker, False)
    until(lambda: ALARM in alarms(broker), "there is an alarm", 60, 0.2)
    end(broker, False)
    assert_two_are_quarantined(broker)
    kept = b"".join(it.read_bytes() for it in tables(broker) if b"quarantine" in it.read_bytes())
    assert all(it in kept for it in damaged)


def test_a_damaged_position_does_not_hide_later_entries(broker, target):
    buffer_and_stop(broker, target, b"moved")
    damage(broker, b"http:a\0\0", 1 << 56)
    target.start()
    rebuild(broker)
    for count, payload in enumerate(INTACT, 1):
        publish(broker, payload)
        assert target.bodies(count) == INTACT[:count]
    await_quarantine(broker, 1)


@pytest.mark.cluster
def test_a_leader_quarantines_an_imported_entry_that_it_cannot_decode(start, tmp_path, idle, target):
    nodes = form(start, tmp_path, idle)

    def crash():
        for node in nodes:
            node.expect_log(f"{WARNINGS}|shard_halted")
            end(node, True)

    bridge(nodes[0], target)
    publish(nodes[0], *SENT)
    # Every replica applies the entries after the first restart, and has them in tables after the second.
    for _ in range(2):
        crash()
        start_all(nodes)
        wait_until_settled(nodes)
        until(lambda: all(map(has_applied, nodes)), "every replica has applied the entries", 60, 0.2)
    crash()
    # The import leaves out the entry that fails its checksum, and replicates the one that can't be decoded.
    for node in nodes:
        damage_two(node)
        (node.folder / "data/store/damaged").touch()
    start_all(nodes)
    until(lambda: not any(any(it.folder.glob("data/imports/*")) for it in nodes), "the copies are merged", 60, 0.2)
    wait_until_settled(nodes)
    target.start()
    assert target.bodies(3) == INTACT
    await_metrics(nodes[0], ACTION, {"queuing": 0, "queuing_bytes": 0, "dead_letters": 0})
    leader = max(nodes, key=lambda it: it.metrics()['skein_action_success_total{id="http:a"}'])
    await_quarantine(leader, 1)
    until(lambda: ALARM in alarms(leader), "there is an alarm", 60, 0.2)
    end(leader, False)
    (quarantined,) = data(leader, 1, "check", "--data-dir", "data")["quarantined"]
    assert quarantined["wrong"] == "the rule output in it can't be decoded"
    nodes.remove(leader)
    until(lambda: any(it.metrics()["skein_store_quarantined"] == 1 for it in nodes), "its successor reads it", 60, 0.2)
