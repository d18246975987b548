"""A disk that is slow or breaks: nothing is acknowledged that is not on it, and a broker that cannot write exits."""

import time
from contextlib import suppress

import pytest

import wire
from bridges import call, ok
from broker import until
from raw import Closed
from replicated import collect, form, store_session, wait_until_replicated
from streams import declare
from test_persistence import again
from test_session import kept

pytestmark = [pytest.mark.skein, pytest.mark.storage]
# It also bounds the commits of a healthy disk on a busy machine.
WAIT_MAX = "5s"


def inject(broker, system_call, fault, files):
    """From the next start on, strace injects `fault` into a system call; if `files` are named, only for those data files."""
    tracer = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", f"trace={system_call}", "-e", "signal=none"]
    tracer += [f"--trace-path={broker.folder}/data/{file}" for file in files]
    broker.command = lambda: [*tracer, "-e", f"inject={system_call}:{fault}", *type(broker).command(broker)]


def syncs(broker, fault, database=None):
    """From its next start on the broker's syncs meet `fault`, as strace calls it: all, or those of the logs of `database`."""
    logs = [f"{database}/{number:06}.log" for number in range(200)] if database else []
    inject(broker, "fdatasync", fault, logs)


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


def test_a_store_that_closes_slowly_raises_no_shard_alarm(broker):
    inject(broker, "close", "delay_enter=3000000", ["store/records/LOCK"])
    again(broker, True)
    # From now on, alarms are evaluated every second.
    broker.get("/api/v5/monitor_current")
    assert took(broker.terminate) > 3
    _, stopped, afterwards = broker.log().rpartition("shard_stopped")
    assert stopped and "broker_stopped" in afterwards
    assert "shard_silent" not in afterwards


def took(work) -> float:
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


def publish_until_disconnected(broker):
    """The payloads that were acknowledged."""
    publisher, acknowledged = broker.client("p"), []
    with suppress(Closed, ConnectionError):
        for number in range(2000):
            publisher.send(wire.publish("a", b"%d" % number, 1, publisher.next_id()))
            answer = publisher.recv(30)
            if (answer.kind, answer.code) != (wire.PUBACK, 0):
                break
            acknowledged.append(str(number))
    assert 0 < len(acknowledged) < 2000
    return acknowledged


def expect_exit(broker, cause):
    """Waits for the exit after a disk error. The next start has a sound disk."""
    broker.expect_log("store_failed|disk_failed|shard_halted")
    assert broker.process.wait(30) == 1
    assert "Input/output error" in broker.log() and f"skein: {cause} has failed" in broker.log()
    del broker.command


def test_a_failed_fsync_ends_the_broker_and_loses_nothing_acknowledged(broker):
    store_session(broker, "s", ("a", 1))
    syncs(broker, "error=EIO:when=70", "store/records")
    # Neither timeout may be what ends the publisher's wait.
    again(broker, False, {"store.wait_max": "10m", "shutdown.grace_period": "10m"})
    acknowledged = publish_until_disconnected(broker)
    expect_exit(broker, "the store")
    broker.start()
    assert collect(broker, "s", len(acknowledged)) == acknowledged
    assert broker.client("p").publish("a", "later", 1).code == 0


@pytest.mark.cluster
def test_a_node_with_a_failed_fsync_is_failed_over_and_returns(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    store_session(nodes[0], "s", ("a", 1))
    syncs(nodes[2], "error=EIO:when=400", "store/records")
    again(nodes[2], False)
    acknowledged = publish_until_disconnected(nodes[2])
    expect_exit(nodes[2], "the store")
    assert collect(nodes[0], "s", len(acknowledged)) == acknowledged
    nodes[2].start()
    wait_until_replicated(nodes)


def ban(broker, who):
    return call(broker, "POST", "/banned", {"as": "clientid", "who": who})[0] == 200


def test_a_failed_fsync_of_the_built_in_database_ends_the_broker(broker):
    syncs(broker, "error=EIO:when=5", "bans")
    again(broker, False)
    banned = 0
    with suppress(OSError):
        while banned < 200 and ban(broker, str(banned)):
            banned += 1
    expect_exit(broker, "the built-in database")
    broker.start()
    assert banned and {it["who"] for it in ok(broker, "GET", "/banned?limit=200")["data"]} >= set(map(str, range(banned)))
    assert ban(broker, "later")


def test_the_built_in_database_resumes_after_a_full_disk(broker):
    syncs(broker, "error=ENOSPC:when=5", "bans")
    again(broker, False)
    assert not all(ban(broker, str(number)) for number in range(200))
    until(lambda: ban(broker, "later"), "writes resume", 40)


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
    # Without its limit, a session's queue can fill the budget.
    limits = {"store.max_bytes": "32MB", "store.max_waiting_bytes": "infinity", "store.reserve_bytes": 0}
    broker = start(limits | {"store.memory_bytes": "8MB", "store.wait_max": WAIT_MAX})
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


@pytest.mark.cluster
def test_a_node_with_a_failed_read_gives_up_no_table_of_the_last_copy(start, tmp_path, idle):
    (node,) = form(start, tmp_path, idle, {"cluster.partitions": 12}, shards=(1,))
    store_session(node, "device", ("q", 1))
    node.client("p").publish("q", "kept", 1)
    node.expect_log("damaged|shard_halted|store_unreadable")
    # A start moves the write-ahead log into tables.
    again(node, False)
    assert node.terminate() == 0
    store = node.folder / "data/store"
    tables = [f"store/records/{it.name}" for it in store.glob("records/*.sst") if b"kept" in it.read_bytes()]
    assert tables
    # As after a read has failed in the running node.
    (store / "damaged").write_text("IO error: While pread offset 0 len 53: 000009.sst: Input/output error")
    inject(node, "pread64", "error=EIO", tables)
    node.spawn()
    assert node.process.wait(60) == 1
    del node.command
    assert collect(node.start(), "device", 1) == ["kept"]
    assert "store_mending" not in node.log()
