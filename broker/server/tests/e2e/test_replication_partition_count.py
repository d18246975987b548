"""The number of partitions: how it is chosen, the advice when it is too low, and the guide's way to more."""

from collections.abc import Callable
from pathlib import Path

import pytest

import wire
from bridges import ok
from broker import HOST, Broker, free_port, until
from replicated import PEER_WARNINGS, SHARED_CPUS, collect, connect, form, start_all, status, store_session
from streams import await_stats, declare, fill, numbers, stored, subscriber
from test_api import run
from test_cluster_operations import follow
from test_replication_import import drain, wait_until_imported

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
Start = Callable[..., Broker]
DEVICES = [f"device-{number}" for number in range(12)]


def fill_sessions(node: Broker) -> None:
    for device in DEVICES:
        store_session(node, device, ("q", 2))
    node.client("p").publish_many([("q", "1"), ("q", "2")])


def leave_exchanges_open(node: Broker) -> dict[int, int]:
    """Interrupts QoS 2 in both directions, and returns what the receiver must get again, by packet ID."""
    with connect(node, "sender") as sender, connect(node, "receiver") as receiver:
        sender.send(wire.publish("q", "once", 2, 7))
        sender.expect(wire.PUBREC)
        receiver.subscribe(("flight", 2))
        node.client("p").publish_many([("flight", "released"), ("flight", "sent")], 2)
        released, sent = (receiver.expect(wire.PUBLISH).packet_id for _ in range(2))
        receiver.send(wire.ack(wire.PUBREC, released))
        receiver.expect(wire.PUBREL)
    return {released: wire.PUBREL, sent: wire.PUBLISH}


def fill_streams(node: Broker) -> None:
    """Leaves six messages, of which a reader of the stream and a worker of the queue have had three."""
    declare(node)
    declare(node, "queue", "jobs")
    fill(node, 3)
    for name, topic_filter in (("reader", "$stream/s@earliest"), ("worker", "$queue/jobs")):
        client = connect(node, name)
        client.subscribe((topic_filter, 1))
        assert client.payloads(3) == numbers(3)
        client.disconnect()
    await_stats(node, "/queue/jobs", messages=0)
    fill(node, 3, 6)


def test_too_few_partitions_are_reported_and_raised_as_the_guide_says(
    start: Start, tmp_path: Path, idle: Broker
) -> None:
    nodes = form(start, tmp_path, idle, {"cluster.partitions": 7})
    first = nodes[0]
    for node in nodes:
        node.expect_log("partitions_too_few")
    assert "too few for 6 shards: change the partition count to 256" in run(first, "cluster", "status")
    assert first.log().count("partitions_too_few") == 1
    recommended = ok(first, "GET", "/cluster")["partitions"]["recommended_count"]
    fill_sessions(first)
    unfinished = leave_exchanges_open(first)
    fill_streams(first)
    store_session(first, "member", ("$share/g/shared", 1))
    first.client("p").publish_many([("shared", "job"), ("$delayed/3600/q", "later")])
    first.client("p").publish("state", "kept", 1, retain=True)

    for node in nodes:
        node.stop()
        node.settings["cluster.partitions"] = recommended
    for node in nodes:
        words = {"/var/lib/skein": "data"}
        follow("cluster-reference.md", "Change the partition count", node, words)
    # Together, because the balancer would take a minute to give a late node its share.
    start_all(nodes)
    until(lambda: all("import_finished" in it.log() for it in nodes), "all nodes have imported", 90, 0.1)
    wait_until_imported(nodes)

    partitions = status(first)["partitions"]
    assert (partitions["count"], partitions["recommended_count"]) == (256, None)
    sender = connect(first, "sender")
    sender.send(wire.publish("q", "once", 2, 7, dup=True))
    sender.expect(wire.PUBREC)
    sender.publish("q", "next", 2)
    for device in DEVICES:
        assert drain(first, device, 4) == ["1", "2", "once", "next"]
    receiver = connect(first, "receiver")
    assert {it.packet_id: it.kind for it in (receiver.recv(), receiver.recv())} == unfinished
    assert stored(first) == numbers(6)
    assert drain(first, "reader", 3) == drain(first, "worker", 3) == ["3", "4", "5"]
    assert drain(first, "member", 1) == ["job"]
    assert len(ok(first, "GET", "/mqtt/delayed/messages")["data"]) == 1
    assert subscriber(first, "state").payloads(1) == [b"kept"]


@pytest.mark.variant
def test_a_large_founder_gets_more_partitions_and_a_small_cluster_adopts_them(
    start: Start, tmp_path: Path, idle: Broker
) -> None:
    (large,) = form(start, tmp_path, idle, shards=(11,))
    settings = {"node.name": "small", "node.shards": 2, "cluster.bind": f"{HOST}:{free_port()}"}
    small = start(SHARED_CPUS | settings | {"cluster.key_file": large.settings["cluster.key_file"]})
    small.expect_log(PEER_WARNINGS)
    assert [status(it)["partitions"]["count"] for it in (large, small)] == [512, 256]
    fill_sessions(small)
    run(small, "cluster", "join", large.settings["cluster.bind"])
    until(lambda: "import_finished" in small.log(), "the sessions have moved", 90, 0.1)
    assert status(small)["partitions"]["count"] == 512
    for device in DEVICES:
        assert collect(small, device, 2) == ["1", "2"]


@pytest.mark.variant
def test_a_node_with_more_shards_than_the_cluster_has_partitions_says_so(
    start: Start, tmp_path: Path, idle: Broker
) -> None:
    (first,) = form(start, tmp_path, idle, {"cluster.partitions": 2}, shards=(1,))
    # The other node can register before it has seen the map, and its shards then count.
    first.expect_log("partitions_too_few")
    settings = {key: first.settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    settings |= {"node.name": "other", "node.shards": 3, "cluster.bind": f"{HOST}:{free_port()}"}
    other = start(settings, ready=False)
    refusal = "`node.shards` is 3, but the cluster has only 2 partitions"
    other.expect_log(f"{refusal}|{PEER_WARNINGS}")
    until(lambda: refusal in other.log(), "the node refuses the map")
    assert not other.ready()
