"""How nodes find each other, and whom they still know after a start."""

import json

import pytest

from broker import free_port, until
from replicated import client_led_by, collect, store_session
from test_api import run
from test_cluster import connected, form, status
from test_cluster_members import refused

pytestmark = [pytest.mark.skein, pytest.mark.cluster]


def keygen(broker, path):
    made = broker.cli("cluster", "keygen", str(path))
    assert made.returncode == 0, made.stderr
    return str(path)


@pytest.fixture
def lonely(start, tmp_path, idle):
    """Starts a node that looks for nobody, on an address of its own."""
    key, port = keygen(idle, tmp_path / "cluster.key"), free_port()

    def one(number, **more):
        address = f"127.0.0.{number}:{port}"
        settings = {"node.name": f"n{number}", "cluster.key_file": key, "cluster.bind": address}
        broker = start({**settings, **{name.replace("__", "."): value for name, value in more.items()}})
        broker.expect_log("A node is down")
        return broker, address

    return one


def states(broker):
    return {node["name"]: node["state"] for node in status(broker)["nodes"]}


@pytest.mark.variant
def test_a_restarted_node_remembers_one_that_is_down(start, tmp_path, idle):
    one, other, away = nodes = form(start, tmp_path, idle)
    name = store_session(away, client_led_by(nodes, away), ("away/#", 1))
    away.kill()
    # On both, since a starting node believes what the other one tells it.
    until(lambda: all(states(broker)["n2"] == "down" for broker in (one, other)), "the death is noticed", 30)
    assert other.client("p").publish("away/x", "kept", 1).code == 0
    assert other.terminate() == 0
    other.start()
    assert states(other)["n2"] == "down"
    assert other.client("p").publish("away/x", "new", 1).code == 0
    run(other, "cluster", "remove", "n2")
    until(lambda: "n2" not in states(other), "it is forgotten, though it has been down since the start")
    assert collect(away.start(), name, 2) == ["kept", "new"]


@pytest.mark.variant
def test_a_node_joins_another_one_that_it_is_told_of(lonely, tmp_path, idle):
    (one, first), (other, second) = lonely(1), lonely(2)
    _, third = lonely(3, cluster__name="strange")
    _, fourth = lonely(4, cluster__key_file=keygen(idle, tmp_path / "other.key"))
    mqtt = f"127.0.0.1:{one.port}"
    for address, why in {
        first: "is this node itself",
        third: "belongs to the cluster `strange`",
        fourth: "has a different cluster key",
        mqtt: "is not a cluster node",
        f"127.0.0.5:{free_port()}": "no connection",
        "127.0.0.2": "host with a port",
    }.items():
        assert why in refused(one, "join", address), address
    assert states(one) == {}
    run(one, "cluster", "join", second)
    assert states(one) == {"n2": "up"}
    until(lambda: connected(one) == 1 and connected(other) == 1, "both are connected")
    assert one.terminate() == 0
    one.start()
    until(lambda: connected(one) == 1, "it has remembered the other one", 30)


def test_nodes_are_found_by_a_file_that_changes(lonely, tmp_path):
    seeds = tmp_path / "seeds"
    seeds.write_text("# nobody yet\n")
    (one, _), (other, second) = lonely(1, cluster__seeds_file=str(seeds), cluster__join_wait="0s"), lonely(2)
    assert states(one) == {}
    seeds.write_text(f"# all of them\n{second}  # the second\n")
    until(lambda: connected(one) == 1 and connected(other) == 1, "they find each other", 30)


@pytest.mark.variant
def test_seeds_and_the_weight_follow_a_change(lonely):
    (one, _), (other, second) = lonely(1), lonely(2)
    run(one, "config", "set", "cluster.seeds", json.dumps(second))
    until(lambda: connected(one) == 1 and connected(other) == 1, "they find each other", 30)
    run(one, "config", "set", "node.weight", "3")
    until(lambda: status(other)["nodes"][0]["weight"] == 3, "the other one knows", 10)


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_how_long_nodes_take_to_know_of_each_other_is_measured(start, tmp_path, idle):
    one, *_ = form(start, tmp_path, idle)
    until(lambda: one.metrics()["skein_cluster_settling_seconds_count"] > 0, "the shard knows all nodes", 30)
    before = one.metrics()["skein_cluster_subscription_seconds_count"]
    one.client("c").subscribe(("known/+", 1))
    assert one.metrics()["skein_cluster_subscription_seconds_count"] > before
