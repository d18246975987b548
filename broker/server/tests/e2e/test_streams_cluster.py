"""Streams and queues in a cluster of three nodes."""

import json
import shutil

import pytest

import wire
from bridges import CONFIRMED, call, ok
from broker import until
from replicated import connect, form
from restores import restore
from streams import await_stats, declare, fill, numbers, stored, subscriber
from test_api import run

pytestmark = [pytest.mark.skein, pytest.mark.storage]
# Enough that the lost node leads some of them.
NAMES = range(8)


@pytest.mark.cluster
def test_nothing_acknowledged_is_lost_with_a_machine(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    lost, one, other = nodes
    for name in NAMES:
        declare(nodes[name % 3], "stream", f"s{name}")
        declare(nodes[name % 3], "queue", f"q{name}")
        declare(nodes[name % 3], "queue", f"deleted{name}")
    for index, node in enumerate(nodes):
        fill(node, index * 5, index * 5 + 5)
    for name in NAMES:
        reader = connect(lost, f"r{name}")
        reader.subscribe((f"$stream/s{name}@earliest", 2))
        assert reader.payloads(15) == numbers(15)
        reader.quiet()
        reader.disconnect()
        worker = subscriber(lost, f"$queue/q{name}")
        assert worker.payloads(10) == numbers(10)
        await_stats(one, f"/queue/q{name}", messages=5, unsettled=5)
    fill(lost, 15, 300)
    lost.process.kill()
    lost.process.wait()
    lost.process = None
    shutil.rmtree(lost.folder / "data")

    # This one is published before the failover.
    publisher = one.client()
    publisher.send(wire.publish("t/0", "300", 1, 1))
    for node in (one, other):
        node.expect_log("stream_deletion_pending")
    for name in NAMES:
        path = f"/queue/deleted{name}"
        until(lambda path=path: call(one, "DELETE", path, None, CONFIRMED)[0] != 503, "it is deleted", 60)
    assert publisher.expect(wire.PUBACK, 40).code == 0
    for name in NAMES:
        assert declare(other, "queue", f"deleted{name}")["stats"]["next_offset"] == 0
    for name in NAMES:
        await_stats(other, f"/stream/s{name}", messages=301)
        assert stored(other, f"/stream/s{name}") == numbers(301)
        reader = connect(other, f"r{name}")
        # The last PUBCOMPs may not have been replicated.
        reader.receiving.update(range(1, 16))
        assert reader.payloads(286, 40) == numbers(15, 301)
        assert sorted(subscriber(one, f"$queue/q{name}").payloads(291, 40), key=int) == numbers(10, 301)
        await_stats(other, f"/queue/q{name}", messages=0)
    ok(one, "DELETE", "/stream/s0/messages")
    assert "stream s1 is deleted with 301 messages" in call(one, "DELETE", "/stream/s1")[1]["message"]
    ok(one, "DELETE", "/stream/s1", None, CONFIRMED)
    assert [row["stats"]["messages"] for row in ok(other, "GET", "/streams")["data"]] == [0] + [301] * 6


@pytest.mark.stable_cluster
def test_dead_letters_and_refusals_cross_nodes(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    for name in range(4):
        path, node = f"/queue/q{name}", nodes[name % 3]
        declare(node, "queue", f"q{name}", f"t{name}/#", max_deliveries=1, limits={"max_shard_message_count": 4})
        fill(node, 3, prefix=f"t{name}")
        worker = subscriber(nodes[0], f"$queue/q{name}")
        for _ in range(3):
            worker.send(wire.ack(wire.PUBACK, worker.expect(wire.PUBLISH).packet_id, 0x80))
        worker.disconnect()
        await_stats(node, path, messages=0, stored_dead_letters=3, readers=0)
        fill(node, 3, 5, prefix=f"t{name}")
        assert ok(nodes[1], "POST", f"{path}/dead_letters/replay") == {"count": 2, "remaining": 1}
        assert stored(nodes[2], path) == numbers(3, 5) + numbers(2)
    alarms = {"mq_full:q0", "mq_dead_letters:q0"}
    until(lambda: alarms <= {it["name"] for it in ok(nodes[0], "GET", "/alarms")["data"]}, "the alarms are raised", 40)
    publishers = [node.client() for node in nodes]
    until(lambda: all(it.publish("t0/0", "", 1).code == 0x97 for it in publishers), "every node refuses")
    ok(nodes[0], "PUT", "/queue/q0", {"limits": {"max_shard_message_count": 100_000}})
    until(lambda: all(it.publish("t0/0", "", 1).code == 0 for it in publishers), "every node accepts")
    await_stats(nodes[0], "/queue/q0", dropped=0)


@pytest.mark.cluster
@pytest.mark.slow
def test_the_backup_of_a_node_restores_streams_on_a_single_broker(start, tmp_path, idle):
    source = form(start, tmp_path, idle, shards=(1, 1))[0]
    declare(source)
    declare(source, "queue", "q")
    fill(source, 300)
    name = json.loads(run(source, "data", "backup", "make", "--json"))["filename"]
    target = start()
    shutil.copytree(source.folder / "data/archives", target.folder / "data/archives")
    restore(target, name, reason="drill")
    await_stats(target, messages=300)
    assert stored(target) == subscriber(target, "$queue/q").payloads(300) == numbers(300)
