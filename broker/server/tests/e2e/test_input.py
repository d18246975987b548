"""A shard reads input as soon as it arrives."""

import pytest

import wire

pytestmark = [pytest.mark.skein, pytest.mark.transports]


@pytest.mark.parametrize("io", ["auto", "epoll"])
def test_a_new_connection_does_not_overtake_the_end_of_the_old_one(idle, io):
    idle.settings.update({"node.shards": 2, "node.io": io})
    idle.start()
    watcher = idle.client("watcher")
    watcher.subscribe(("last/+", 0))
    clients = [idle.client(f"returning-{index}") for index in range(20)]
    for index, client in enumerate(clients):
        client.send(wire.publish(f"last/{index}", b"%d" % index, retain=index % 2) + wire.disconnect())
        idle.client(f"returning-{index}")
    assert sorted(map(int, watcher.payloads(20))) == list(range(20))
