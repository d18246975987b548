"""Reading slow clients in batches. The delay is long here, so that a small fleet is busy enough on any machine."""

import itertools
import threading

import pytest

import wire
from broker import until

pytestmark = [pytest.mark.skein, pytest.mark.config({"node.shards": 2, "node.max_batch_delay": "100ms"})]
EXCHANGES, RUN = 400, 20


def batches(broker):
    metrics = broker.metrics()
    return [metrics[f'skein_shard_read_batches_total{{shard="{shard}"}}'] for shard in (0, 1)]


@pytest.fixture(params=["auto", "epoll"])
def busy(idle, request):
    """A broker whose shards both batch the messages of a fleet. None of those may be lost."""
    idle.settings["node.io"] = request.param
    idle.start()
    consumer = idle.client("consumer")
    consumer.subscribe(("fleet", 0))
    devices = [idle.client(f"device-{index}") for index in range(600)]
    sent, stop = [], threading.Event()

    def publish():
        for device in itertools.cycle(devices):
            sent.append(b"%d" % len(sent))
            device.publish("fleet", sent[-1])
            if stop.wait(0.004):
                return

    thread = threading.Thread(target=publish)
    thread.start()
    try:
        until(lambda: all(batches(idle)), "batching", timeout=60)
        yield idle
    finally:
        stop.set()
        thread.join()
    assert sorted(consumer.payloads(len(sent)), key=int) == sent


def test_clients_in_lockstep_do_not_wait_for_batches(busy):
    subscriber, publisher = busy.client("subscriber", props={"receive_maximum": 1}), busy.client("publisher")
    subscriber.subscribe(("a", 1))
    for exchange in (lambda: publisher.publish("a", "x", 1), lambda: subscriber.payloads(1)):
        counts = []
        for _ in range(EXCHANGES // RUN):
            before = sum(batches(busy))
            for _ in range(RUN):
                exchange()
            counts.append(sum(batches(busy)) - before)
        # If the client waited, each exchange would take a batch of both shards.
        assert min(counts) < RUN // 2, counts


def test_a_new_connection_does_not_overtake_the_end_of_the_old_one(busy):
    watcher = busy.client("watcher")
    watcher.subscribe(("last/+", 0))
    clients = [busy.client(f"returning-{index}") for index in range(20)]
    for index, client in enumerate(clients):
        client.send(wire.publish(f"last/{index}", b"%d" % index, retain=index % 2) + wire.disconnect())
        busy.client(f"returning-{index}")
    assert sorted(map(int, watcher.payloads(20))) == list(range(20))


def test_a_single_busy_client_starts_no_batching(broker):
    client = broker.client("alone")
    for _ in range(EXCHANGES):
        client.publish("a", "x", 1)
    assert batches(broker) == [0, 0]
