"""Partitions move to restarted and new nodes by themselves."""

import pytest

from bridges import ok
from broker import until
from replicated import connect, form, join
from test_replication import Load, crash

pytestmark = [pytest.mark.skein, pytest.mark.cluster]


def test_a_restarted_and_a_new_node_get_partitions_under_load(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    first, _, restarted = nodes
    names = [f"idle-{number}" for number in range(96)]
    for name in names:
        connect(first, name).disconnect()
    clean = first.client("bystander")

    def led_by(node):
        assert clean.publish("unwanted", "still connected", 1).code < 0x80
        # A request for each client would saturate the control plane, which also runs the balancer.
        rows = ok(first, "GET", "/clients?like_clientid=idle-&limit=1000")["data"]
        return sum(row["node"] == node.settings["node.name"] for row in rows)

    with Load(nodes[:], pause=0.5) as load:
        load.advance()
        crash(restarted)
        load.targets = nodes[:2]
        load.advance()
        restarted.start()
        until(lambda: led_by(restarted) >= 8, "the restarted node leads again", 60, 1)

        nodes.append(join(start, first, "n3"))
        load.targets = nodes
        until(lambda: led_by(nodes[3]) >= 8, "the new node leads partitions", 90, 1)
        load.advance()
        load.audit()
    assert all(connect(nodes[3], name).resumed for name in names)
