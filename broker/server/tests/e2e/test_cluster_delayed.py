"""Delayed messages are listed and withdrawn by topic and publisher, on all nodes."""

import pytest

from bridges import call, ok
from replicated import connect, form

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
DELAYED = "/mqtt/delayed/messages"


def topics(node, query=""):
    return sorted(row["topic"] for row in ok(node, "GET", f"{DELAYED}?{query}")["data"])


def test_any_node_withdraws_by_topic_and_publisher(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, shards=(1, 2))
    for number in range(6):
        client = connect(nodes[number % 2], f"shop{number}")
        for topic in ("orders/1/ship", "orders/2/ship", f"bills/{number}"):
            client.publish(f"$delayed/600/{topic}", qos=1)
    assert topics(nodes[0], "topic=orders/1/%23") == ["orders/1/ship"] * 6
    assert topics(nodes[1], "topic=orders/%23&clientid=shop2&limit=2") == ["orders/1/ship", "orders/2/ship"]
    for wrong in ("", "?topic=a/%23/b", "?clientid=x&other=1", "/orders%2F%23"):
        assert call(nodes[0], "DELETE", DELAYED + wrong)[0] == 400

    assert [call(nodes[1], "DELETE", f"{DELAYED}/orders%2F1%2Fship")[0] for _ in range(2)] == [200, 404]
    # Each is asked of the node that does not have it.
    for row in ok(nodes[0], "GET", f"{DELAYED}?topic=bills/%2B")["data"]:
        if row["topic"] < "bills/4":
            ok(nodes[row["node"] == "n0"], "DELETE", f"{DELAYED}/{row['topic'].replace('/', '%2F')}")
    assert ok(nodes[0], "DELETE", f"{DELAYED}?clientid=shop5") == {"deleted": 2}
    config = ("--config", str(nodes[0].config_file()))
    assert nodes[0].cli("delayed", "cancel", "orders/+/ship", *config).stdout == "delayed messages withdrawn: 5\n"
    assert nodes[0].cli("delayed", "list", "--client", "shop4", *config).stdout.endswith(" 1    bills/4\n")
    assert topics(nodes[1]) == ["bills/4"]
