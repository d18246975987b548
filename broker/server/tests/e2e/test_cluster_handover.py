"""One of two nodes hands its partitions and its vote to the other before it stops."""

import signal

import pytest

from bridges import ok
from broker import until
from commands import run
from replicated import SMALL, collect, connect, form, lose, start_all, store_session, suspend, wait_until_replicated

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

DEVICES = [f"device-{number}" for number in range(8)]
HANDED_OVER = "node_handed_over"


@pytest.fixture
def pair(start, tmp_path, idle):
    """Two nodes with offline sessions, each of which has the message `before`."""
    nodes = form(start, tmp_path, idle, SMALL, shards=(1, 2))
    for device in DEVICES:
        store_session(nodes[0], device, ("data", 1))
    publish(nodes[1], "before")
    return nodes


def publish(node, payload):
    with connect(node, "publisher") as client:
        assert client.publish("data", payload, 1).code == 0


def expect_all(node, payloads):
    for device in DEVICES:
        assert collect(node, device, len(payloads)) == payloads


def test_each_of_two_nodes_hands_over_and_rejoins(pair):
    for index, stopped in enumerate(pair):
        other = pair[1 - index]
        stopped.stop()
        assert HANDED_OVER in stopped.log()
        # Both need a majority and a commit, and neither is repeated.
        ok(other, "PUT", "/configs", {"mqtt.max_inflight": 20 + index})
        assert other.client().publish(f"state/{index}", "kept", 1, retain=True).code in (0, 0x10)
        publish(other, f"alone-{index}")
        assert other.ready()
        start_all([stopped])
        wait_until_replicated(pair)
    assert not any("config_recovered" in node.log() or "node_not_ready" in node.log() for node in pair)
    expect_all(pair[1], ["before", "alone-0", "alone-1"])
    for node in pair:
        client = node.client()
        client.subscribe(("state/+", 1))
        assert client.payloads(2) == [b"kept"] * 2


@pytest.mark.parametrize("first", [0, pytest.param(1, marks=pytest.mark.variant)])
def test_two_nodes_that_stop_one_after_the_other_start_in_any_order(pair, first):
    pair[0].stop()
    publish(pair[1], "alone")
    pair[1].stop()
    pair[first].expect_log("no_majority")
    pair[first].start(ready=False)
    if first == 1:
        until(pair[1].ready, "the node that has taken over serves alone", 40)
    else:
        assert not pair[0].ready()
    start_all([pair[1 - first]])
    wait_until_replicated(pair)
    expect_all(pair[0], ["before", "alone"])


def test_two_nodes_that_stop_at_once_lose_nothing(pair):
    for node in pair:
        node.process.send_signal(signal.SIGTERM)
    assert [node.process.wait(20) for node in pair] == [0, 0]
    assert not all(HANDED_OVER in node.log() for node in pair)
    start_all(pair)
    wait_until_replicated(pair)
    expect_all(pair[0], ["before"])


@pytest.mark.variant
@pytest.mark.parametrize("signals", [1, 2])
def test_a_node_that_does_not_answer_does_not_hold_up_the_stop(pair, signals):
    stopped, other = pair
    other.expect_log("no_majority")
    stopped.expect_log("no_majority|shard_halted")
    suspend(other)
    try:
        stopped.process.send_signal(signal.SIGTERM)
        if signals == 2:
            until(lambda: "broker_stopping" in stopped.log(), "the shutdown begins")
            stopped.process.send_signal(signal.SIGTERM)
        assert stopped.process.wait(20) == signals - 1
    finally:
        other.process.send_signal(signal.SIGCONT)
    assert HANDED_OVER not in stopped.log()
    start_all([stopped])
    wait_until_replicated(pair)
    expect_all(stopped, ["before"])


@pytest.mark.variant
def test_a_node_that_has_handed_over_recovers_its_copy_if_the_other_is_lost(pair):
    stopped, other = pair
    stopped.stop()
    lose(other)
    stopped.expect_log("no_majority|config_recovered")
    stopped.start(ready=False)
    run(stopped, "cluster", "recover")
    until(stopped.ready, "the node serves alone", 40)
    expect_all(stopped, ["before"])
