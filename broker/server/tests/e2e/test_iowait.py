"""An idle broker does not look as if it waited for a disk."""

import os
import re
from pathlib import Path

import pytest

from broker import until

pytestmark = [pytest.mark.skein, pytest.mark.transports]
SHARDS = 8


def threads_in_iowait():
    return int(re.search(r"procs_blocked (\d+)", Path("/proc/stat").read_text())[1])


def test_idle_shards_are_not_in_iowait(start):
    kernel = tuple(int(it) for it in re.findall(r"\d+", os.uname().release)[:2])
    # On older kernels, the guide recommends epoll.
    backend = {} if kernel >= (6, 15) else {"node.io": "epoll"}
    start({"node.shards": SHARDS} | backend).client("idle")
    # The count covers the whole host.
    until(lambda: max(threads_in_iowait() for _ in range(1000)) < SHARDS, "the shards are not in iowait", 60)
