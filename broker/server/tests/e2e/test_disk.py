"""A disk that is slow or breaks: nothing is acknowledged that is not on it, and what needs no disk goes on."""

import json
import time
import urllib.error

import pytest

import wire
from bridges import ok
from broker import until
from streams import declare
from test_persistence import again
from test_session import kept

pytestmark = pytest.mark.skein
# It also bounds the commits of a healthy disk on a busy machine.
WAIT_MAX = "5s"


def syncs(broker, fault):
    """From its next start on the broker's syncs meet `fault`, as strace calls it."""
    tracer = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "signal=none"]
    broker.command = lambda: [*tracer, "-e", f"inject=fdatasync:{fault}", *type(broker).command(broker)]


def test_a_slow_disk(broker, at_most):
    """Who is promised something waits for the disk, others don't, and operators see it."""
    # Threads are counted for themselves: the store has been opened by then.
    syncs(broker, "delay_enter=400000:when=50+")
    again(broker, True)
    client = broker.client("s", **kept(wire.V5))
    client.subscribe(("stored", 1))
    client.disconnect()
    publisher, other, listener = broker.client("p"), broker.client("o"), broker.client("l")
    listener.subscribe(("live", 1))
    until(lambda: took(lambda: publisher.publish("stored", "x", 1)) > 0.4, "the disk is slow")
    begin = time.monotonic()
    publisher.send(wire.publish("stored", b"1", 1, 1000))

    def live():
        assert other.publish("live", "x", 1).code == 0
        assert listener.message().payload == b"x"

    at_once = took(live)
    publisher.expect(wire.PUBACK)
    stored = time.monotonic() - begin
    assert at_once < at_most(0.4) and 0.4 <= stored

    def slow_commits():
        metrics = broker.metrics()
        quick = metrics['skein_store_group_latency_seconds_bucket{le="0.25"}']
        return metrics["skein_store_group_latency_seconds_count"] - quick

    until(lambda: slow_commits() >= 2, "the slow commits are counted")


def took(work) -> float:
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


def test_a_disk_that_breaks(broker):
    """What was acknowledged before is there after the next start. Behind the first failure nothing is acknowledged."""
    client = broker.client("s", **kept(wire.V5))
    client.subscribe(("a", 1))
    client.disconnect()
    syncs(broker, "error=EIO:when=70+")
    again(broker, False, {"store.wait_max": WAIT_MAX})
    broker.expect_log("store has failed")
    broker.expect_log("not stored")
    publisher, acknowledged = broker.client("p"), 0
    while True:
        publisher.send(wire.publish("a", b"%d" % acknowledged, 1, publisher.next_id()))
        answer = publisher.recv()
        if (answer.kind, answer.code) != (wire.PUBACK, 0):
            break
        acknowledged += 1
        assert acknowledged < 200, "the disk does not break"
    until(lambda: broker.metrics()['skein_store_state{state="failed"}'] == 1, "the store has failed")
    # The outcome of the write that failed is unknown. A later publish is refused before it is routed.
    assert (answer.kind, answer.code) == (wire.DISCONNECT, 0x97)
    assert broker.client("p").publish("a", "refused", 1).code == 0x97
    for key in ("", None):
        with pytest.raises(urllib.error.HTTPError) as refusal:
            broker.ask("GET", "/status?format=json", key=key)
        status = json.load(refusal.value)
        assert (refusal.value.code, status["ready"], status["store"]) == (503, False, "failed")
    # Who needs no disk goes on.
    listener = broker.client("l")
    listener.subscribe(("live", 1))
    assert broker.client("o").publish("live", "x", 1).code == 0
    assert listener.message().payload == b"x"
    del broker.command
    again(broker, True)
    client = broker.client("s", **kept(wire.V5))
    assert client.payloads(acknowledged) == [str(number).encode() for number in range(acknowledged)]


def test_a_full_store_answers_a_returning_session(small_disk, start):
    broker = start({"node.data_dir": small_disk, "store.reserve_bytes": 0})
    client = broker.client("s", **kept(wire.V5))
    client.subscribe(("a", 1))
    client.disconnect()
    broker.client("p").publish("a", "x", 1)
    again(broker, False, {"store.wait_max": "200ms", "store.reserve_bytes": "1024GB"})
    broker.expect_log("writes to the store are paused")
    broker.client("new", code=0x97, **kept(wire.V5))
    broker.client("s", code=0x97, **kept(wire.V5))
    again(broker, True, {"store.wait_max": WAIT_MAX, "store.reserve_bytes": 0})
    assert broker.client("s", **kept(wire.V5)).payloads(1) == [b"x"]


@pytest.mark.parametrize("way_out", ["consume", "consume in two parts", "end the session", "purge"])
def test_space_returns_at_the_limit_of_the_budget(start, way_out):
    broker = start({"store.max_bytes": "32MB", "store.memory_bytes": "8MB", "store.reserve_bytes": 0, "store.wait_max": WAIT_MAX})
    broker.expect_log("store_budget_exhausted|store_full|store_nearly_full")
    if way_out == "purge":
        declare(broker, "queue")
    else:
        client = broker.client("s", **kept(wire.V5))
        client.subscribe(("t/#", 1))
        client.disconnect()
    publisher, payload, count = broker.client("p"), bytes(1 << 18), 0
    while (code := publisher.publish("t/a", payload, 1).code) == 0:
        count += 1
        assert count < 1000, "the budget does not apply"
    assert code == 0x97 and count >= 100
    if way_out == "consume":
        assert broker.client("s", **kept(wire.V5)).payloads(count).count(payload) == count
    elif way_out == "consume in two parts":
        # The first part ends the disk pressure, and the second is less than a large store would compact.
        client = broker.client("s", clean=False, props={"session_expiry": 300, "receive_maximum": 4})
        client.payloads(count - 48)
        until(lambda: broker.metrics()["skein_store_tables_bytes"] < 18 << 20, "the first part returns", 50)
        assert client.payloads(48).count(payload) == 48
    else:
        ok(broker, "DELETE", "/queue/s/messages" if way_out == "purge" else "/clients/s")
    until(lambda: broker.metrics()["skein_store_tables_bytes"] < 8 << 20, "the space returns", 50)
    until(lambda: publisher.publish("t/a", "x", 1, retain=True).code < 0x80, "messages are stored again")
