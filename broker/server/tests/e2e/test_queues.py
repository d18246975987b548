"""With the default limits nothing acknowledged is dropped in silence, and clients cannot exhaust the memory."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import wire
from broker import until
from raw import Closed
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.storage]

STORED = {"session_expiry": 3600}
MB = 1 << 20


def numbered(topic, count, size=16):
    return [(topic, str(number).encode().ljust(size)) for number in range(count)]


def numbers(client, count):
    return [int(payload) for payload in client.payloads(count)]


def memory(broker, field):
    status = Path(f"/proc/{broker.process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s+(\d+) kB", status)[1]) * 1024


def offline(broker, name, topic):
    client = broker.client(name, props=STORED)
    client.subscribe((topic, 1))
    client.disconnect()


def wait_for_alarm(broker, name):
    # A request for the current rates makes the broker sample each second.
    api(broker, "GET", "/monitor_current")
    until(lambda: name in str(api(broker, "GET", "/alarms?activated=true")), f"the alarm {name}", 30, pause=0.3)
    assert re.search(rf"WARN.*{name}", broker.log())


@pytest.mark.core
def test_an_offline_session_gets_all_that_was_acknowledged(broker):
    offline(broker, "away", "t")
    broker.client("p").publish_many(numbered("t", 5000))
    assert numbers(broker.client("away", clean=False, props=STORED), 5000) == list(range(5000))


@pytest.mark.config({"node.shards": 2})
def test_a_connected_stored_session_that_does_not_read_gets_it_all_from_the_disk(broker):
    client = broker.client("s", props=STORED)
    client.subscribe(("t", 1))
    broker.client("p").publish_many(numbered("t", 4000, 10_000))
    assert broker.counter("messages.paused") == 0
    assert numbers(client, 4000) == list(range(4000))


@pytest.mark.config({"node.shards": 2, "mqtt.slow_consumer_timeout": "60s"})
def test_a_clean_session_pauses_the_publisher_and_misses_nothing(broker):
    client = broker.client("s")
    client.subscribe(("t", 1))
    with ThreadPoolExecutor() as pool:
        published = pool.submit(broker.client("p").publish_many, numbered("t", 600, 100_000))
        until(lambda: broker.counter("messages.paused") > 0, "the publisher is paused")
        assert numbers(client, 600) == list(range(600))
        published.result()
    assert "waited for a slow subscriber" in run(broker, "why", "p")


def test_a_slow_consumer_is_told_and_so_is_the_operator(broker):
    client = broker.client("s", props={"receive_maximum": 1})
    client.subscribe(("t", 1))
    broker.client("p").publish_many(numbered("t", 200, 100_000))
    client.expect(wire.PUBLISH)
    client.expect_disconnect(0x97)
    assert "mqtt.slow_consumer_timeout" in run(broker, "why", "s")
    wait_for_alarm(broker, "messages_dropped")


@pytest.mark.core
@pytest.mark.config({"mqtt.max_mqueue_len": 100})
def test_an_explicit_length_drops_the_oldest_and_raises_the_alarm(broker):
    offline(broker, "away", "t")
    broker.client("p").publish_many(numbered("t", 3000))
    wait_for_alarm(broker, "messages_dropped")
    assert "mqtt.max_mqueue_len" in run(broker, "why", "away")
    until(lambda: broker.counter("queued_messages.count") == 100, "the queue is trimmed")
    assert numbers(broker.client("away", clean=False, props=STORED), 100) == list(range(2900, 3000))


@pytest.mark.config({"mqtt.max_mqueue_len": 3, "mqtt.mqueue_overflow": "refuse_publisher"})
def test_a_full_queue_can_refuse_the_publisher(broker):
    offline(broker, "away", "t/#")
    codes = [broker.client(f"p{number}").publish(f"t/{number}", str(number), 1).code for number in range(5)]
    assert codes == [0, 0, 0, 0x97, 0x97]
    assert "of a subscriber" in run(broker, "why", "p4")
    assert numbers(broker.client("away", clean=False, props=STORED), 3) == [0, 1, 2]


@pytest.mark.variant
def test_returning_sessions_share_the_bodies_that_they_read(broker):
    for number in range(100):
        offline(broker, f"device{number}", "firmware")
    broker.client("p").publish_many(numbered("firmware", 16, 1_000_000))
    before = memory(broker, "RssAnon")
    for number in range(100):
        broker.client(f"device{number}", clean=False, props=STORED).expect(wire.PUBLISH)
    assert memory(broker, "RssAnon") - before < 64 * MB


def retain_much(broker):
    client = broker.client("p")
    for number in range(1000):
        assert client.publish(f"r/{number}", b"x" * 500_000, 1, True).code != 0x97


def queue_much(broker):
    client = broker.client("p")
    for number in range(60):
        broker.client(f"s{number}", props={"receive_maximum": 1}).subscribe((f"t/{number}", 1))
        client.publish_many(numbered(f"t/{number}", 20, 500_000))


def send_half_packets(broker):
    half = wire.publish("t", b"x" * 1_000_000)[:900_000]
    for number in range(500):
        broker.client(f"half{number}").send(half)


def grow_until_refused(broker, grow):
    broker.expect_log("Memory is near")
    # A refusal is a reason code, or the end of the connection for a large packet that arrives in parts.
    with pytest.raises((AssertionError, Closed, OSError)):
        grow(broker)
    assert broker.counter("memory.refused") > 0


def serves_a_new_client(broker):
    try:
        return broker.client("new").publish("u", "x", 1).code == 0x10
    except AssertionError, Closed:
        return False


@pytest.mark.config({"node.max_memory": "200MB"})
@pytest.mark.parametrize("grow", [retain_much, queue_much, send_half_packets])
def test_clients_cannot_grow_the_broker_beyond_its_budget(broker, grow):
    grow_until_refused(broker, grow)
    assert memory(broker, "RssAnon") < 200 * MB
    wait_for_alarm(broker, "memory_limit")


@pytest.mark.variant
@pytest.mark.config({"node.max_memory": "200MB"})
def test_the_broker_sheds_the_largest_sessions_and_takes_clients_again(broker):
    grow_until_refused(broker, queue_much)
    until(lambda: "Memory is well below" in broker.log(), "the pressure ends", 60, pause=0.2)
    # It can return while the rest of the publisher's burst is read.
    until(lambda: serves_a_new_client(broker), "a new client is served", 60, pause=0.2)


@pytest.mark.variant
@pytest.mark.config({"node.max_memory": "200MB"})
def test_an_idle_broker_takes_clients_again_when_those_that_held_its_memory_have_gone(broker):
    grow_until_refused(broker, send_half_packets)
    for client in broker.clients:
        client.close()
    until(
        lambda: re.findall("Memory is (near|well below)", broker.log())[-1:] == ["well below"],
        "the pressure ends",
        30,
        pause=0.2,
    )
    # It can return while the last bytes of the closed connections are read.
    until(lambda: serves_a_new_client(broker), "a new client is served", 60, pause=0.2)
