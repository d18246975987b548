"""Writes that wait to share a commit, and the cost of writing them."""

import subprocess

import pytest

import wire
from broker import Broker, binary, until
from test_persistence import again
from test_session import kept

pytestmark = [pytest.mark.skein, pytest.mark.storage]


@pytest.mark.config({"store.commit_interval": "20ms"})
def test_a_kill_loses_no_acknowledged_message_of_many_devices(broker: Broker) -> None:
    consumer = broker.client("s", **kept(wire.V5))
    consumer.subscribe(("a", 1))
    consumer.disconnect()
    devices = [broker.client(f"d{number}") for number in range(40)]
    for number, device in enumerate(devices):
        device.publish("a", str(number), 1)
    again(broker, True)
    received = broker.client("s", **kept(wire.V5)).payloads(40)
    assert [int(payload) for payload in received] == list(range(40))


def test_a_last_acknowledgement_is_stored_without_another_write(broker: Broker) -> None:
    consumer = broker.client("s", **kept(wire.V5))
    consumer.subscribe(("a", 1))
    broker.client("p").publish("a", "1", 1)
    groups = broker.metrics()["skein_store_groups_total"]
    consumer.payloads(1)
    until(lambda: broker.metrics()["skein_store_groups_total"] > groups, "the removal is written")
    again(broker, True)
    broker.client("p").publish("a", "2", 1)
    assert broker.client("s", **kept(wire.V5)).message().payload == b"2"


def test_rocksdb_calls_the_hardware_checksum() -> None:
    symbols = subprocess.run(["nm", "--no-sort", "--defined-only", binary()], capture_output=True, check=True).stdout
    names = [line.split()[-1] for line in symbols.splitlines() if b"_ZN7rocksdb6crc32c" in line]
    if not any(name.startswith(b"_ZN") for name in names):
        pytest.skip("the program is stripped, or RocksDB is a shared library")
    # The linker drops RocksDB's own function once nothing calls it.
    assert [name for name in names if b"6ExtendE" in name] == [b"__wrap__ZN7rocksdb6crc32c6ExtendEjPKcm"]
