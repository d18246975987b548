"""What idle nodes send each other. `-s` prints the figure for a month."""

import time
from pathlib import Path

import pytest

from broker import until
from links import private_network
from replicated import form
from reservations import wait_for_cluster_slot

pytestmark = [pytest.mark.skein, pytest.mark.stable_cluster]


@pytest.fixture
def network():
    # Slots are not shared between namespaces.
    wait_for_cluster_slot()
    with private_network():
        yield


def loopback():
    """Bytes, with IP headers, and packets."""
    fields = Path("/proc/thread-self/net/dev").read_text().partition("lo:")[2].split()
    return int(fields[0]), int(fields[1])


def test_heartbeats_are_compressed(network, start, tmp_path, idle):
    form(start, tmp_path, idle, shards=(1, 1, 1))

    def mean_packet_size():
        began, (size, packets) = time.monotonic(), loopback()
        until(lambda: loopback()[1] > packets + 500, "the nodes exchange packets", 60)
        size, packets = loopback()[0] - size, loopback()[1] - packets
        print(f"{size / (time.monotonic() - began) * 30 * 86400 / 1e9:.0f} GB a month, {size // packets} B per packet")
        return size / packets

    # Without compression it is over 150. The first samples may include the end of the balancing.
    until(lambda: mean_packet_size() < 90, "packets are mostly headers", 60)
