"""The cost of one operation does not grow with the store."""

from pathlib import Path

import pytest

from replicated import PERSISTENT, store_session

pytestmark = [pytest.mark.skein, pytest.mark.slow, pytest.mark.storage]


def reads(broker):
    """The bytes and the number of the reads by the store's reader threads, so without compactions."""
    tasks = Path(f"/proc/{broker.process.pid}/task").iterdir()
    readers = [task for task in tasks if (task / "comm").read_text().startswith("store-read")]
    counters = [dict(line.split(": ") for line in (task / "io").read_text().splitlines()) for task in readers]
    return [sum(int(it[name]) for it in counters) for name in ("rchar", "syscr")]


@pytest.mark.config({"overload_protection.enable": False, "store.wait_max": "5m"})
def test_resuming_a_session_reads_a_few_blocks_of_a_large_store(broker):
    names = [store_session(broker, f"d{number}", (f"d{number}", 1)) for number in range(600)]
    returning, publisher = names[::2], broker.client("backend")
    for name in returning:
        publisher.publish_many([(name, b"wake")] + [(other, b"x" * 6000) for other in names[1::2]])
    before = reads(broker)
    for name in sorted(returning, key=lambda name: name[::-1]):
        with broker.client(name, **PERSISTENT) as client:
            assert client.message().payload == b"wake"
    size, count = (now - then for now, then in zip(reads(broker), before, strict=True))
    # A queue is looked for in each file of level 0, whose number varies. A whole index has hundreds of kilobytes.
    assert 0 < count / len(returning) < 40
    assert size / count < 8 << 10
