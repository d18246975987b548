"""A restarted node catches up from the logs, or from snapshots if it has missed more than they keep."""

import random

import pytest

from broker import until
from replicated import client_led_by, connect, form, leader, wait_until_replicated, wait_until_serving
from test_cluster_management import settle
from test_replication import crash

pytestmark = [pytest.mark.skein, pytest.mark.cluster]


def test_a_node_that_caught_up_from_snapshots_serves_every_message(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.max_kept_bytes": "1MB"})
    survivor, victim, stopped = nodes
    settle(*nodes)
    names = [client_led_by(nodes, node, f"offline-{number}") for node in nodes for number in range(3)]
    for name in names:
        client = connect(survivor, name)
        assert client.subscribe(("data", 1)).codes == [1]
        client.disconnect()
    payloads = []

    def publish(count):
        # One message exceeds a partition's share of the log, and thirty exceed a snapshot chunk.
        batch = [random.randbytes(10_000) for _ in range(count)]
        publisher = connect(survivor, "publisher")
        publisher.publish_many(("data", payload) for payload in batch)
        publisher.disconnect()
        payloads.extend(batch)

    publish(5)
    stopped.stop()
    wait_until_serving([survivor, victim])
    publish(60)
    stopped.start()
    wait_until_replicated(nodes)
    settle(*nodes)
    crash(victim)
    wait_until_serving([survivor, stopped])
    # While a node is down no partition moves, which could disconnect the publisher or repeat a message.
    publish(5)

    led_by_restarted = 0
    for name in names:
        client = connect(stopped, name)
        assert client.connack.session_present
        assert client.payloads(len(payloads)) == payloads
        led_by_restarted += leader([stopped, survivor], name) is stopped
    assert led_by_restarted, "no session was loaded from a snapshot"


def test_a_log_grows_only_while_a_replica_is_absent(start, tmp_path, idle):
    *survivors, stopped = nodes = form(start, tmp_path, idle)
    client = connect(nodes[0], "offline")
    assert client.subscribe(("data", 1)).codes == [1]
    client.disconnect()
    # What a partition keeps while all replicas are in sync.
    share = 32 << 10

    def publish_four_shares():
        publisher = connect(nodes[0], "publisher")
        for _ in range(32):
            publisher.publish_many([("data", bytes(share // 8))])
        publisher.disconnect()

    def keep(nodes, least, most):
        return all(least * share <= it.metrics()["skein_cluster_disk_bytes"] < most * share for it in nodes)

    publish_four_shares()
    until(lambda: keep(nodes, 0.5, 1.5), "the logs are trimmed")
    stopped.stop()
    wait_until_serving(survivors)
    publish_four_shares()
    until(lambda: keep(survivors, 4.5, 6), "the logs keep all that the node has missed")
    stopped.start()
    wait_until_replicated(nodes)
    until(lambda: keep(nodes, 0, 1.5), "the logs are trimmed again")
