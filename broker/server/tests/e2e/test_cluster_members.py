"""Nodes that leave the cluster, or never come back to it."""

import time

import pytest

from broker import until
from test_api import run
from test_cluster import NODES, connected, drain, form, kept, reach, status

pytestmark = pytest.mark.skein


@pytest.fixture
def nodes(start, tmp_path, idle):
    return form(start, tmp_path, idle)


def refused(broker, *arguments):
    """Why a command has done nothing."""
    ran = broker.cli("cluster", *arguments, "--config", str(broker.config_file()))
    assert ran.returncode == 1, ran
    return ran.stderr


def test_a_node_that_is_removed_is_forgotten_at_once(nodes):
    """By all others; it comes back as a new one, without what it has missed."""
    one, other, victim = nodes
    publisher, far = other.client("p"), victim.client("far", **kept())
    far.subscribe(("gone/#", 1))
    reach(publisher, far, "gone/x")
    assert "is up" in refused(one, "remove", "n2")
    assert "can't remove itself" in refused(one, "remove", "n0")
    assert "no cluster member" in refused(one, "remove", "n7")
    victim.kill()
    for broker in (one, other):
        until(lambda: "down" in [node["state"] for node in status(broker)["nodes"]], "the death is noticed", 30)
    publisher.publish("gone/x", "missed", 1)
    until(lambda: status(other)["disk_bytes"] > 0, "the message waits")
    run(one, "cluster", "remove", "n2")
    for broker in (one, other):
        until(lambda: all(node["name"] != "n2" for node in status(broker)["nodes"]), "it is forgotten")
    until(lambda: status(other)["disk_bytes"] == 0, "nothing waits for it")
    assert "no cluster member" in refused(other, "remove", "n2")
    begun = time.monotonic()
    assert not one.client("far", **kept()).connack.session_present
    assert time.monotonic() - begun < 4, "nobody waits for a session there"
    victim.start()
    until(lambda: connected(one) == NODES - 1 and connected(other) == NODES - 1, "it joins", 30)
    back, got = victim.client("back"), []
    back.subscribe(("gone/#", 1))

    def is_reached():
        publisher.publish("gone/x", "after", 1)
        got.extend(drain(back, 0.1))
        return "after" in got

    until(is_reached, "it gets what is published from now on")
    assert "missed" not in got


def test_a_node_that_leaves_goes_on_alone_until_it_is_started_again(nodes):
    one, other, leaving = nodes
    near, far = one.client("near"), leaving.client("far")
    publishers = {broker: broker.client(f"p{number}") for number, broker in enumerate(nodes)}
    for subscriber in (near, far):
        subscriber.subscribe(("leave/#", 1))
    reach(publishers[leaving], near, "leave/x")
    reach(publishers[one], far, "leave/x")
    drain(near)
    drain(far)
    run(leaving, "cluster", "leave")
    assert status(leaving)["has_left"] and connected(leaving) == 0
    assert "has left" in refused(leaving, "leave")
    for broker in (one, other):
        until(lambda: connected(broker) == NODES - 2, "the others know at once", 3)
    run(leaving, "bans", "add", "clients", "alone")
    publishers[leaving].publish("leave/x", "alone", 1)
    assert far.message().payload == b"alone"
    publishers[one].publish("leave/x", "together", 1)
    assert near.message().payload == b"together"
    far.quiet()
    assert run(one, "bans", "list").count("alone") == 0
    assert connected(one) == NODES - 2, "it does not come back by itself"
    assert leaving.terminate() == 0
    leaving.start()
    assert near.message(40).payload == b"alone", "what it has published follows"
    until(lambda: connected(one) == NODES - 1 and connected(leaving) == NODES - 1, "it is back", 30)
    until(lambda: "alone" in run(other, "bans", "list"), "so does what happened there")
    reach(leaving.client("q"), near, "leave/back")


def test_messages_follow_a_session_that_has_moved_while_their_node_was_apart(nodes):
    """They wait for the node where it was, which passes them on though it is killed in between."""
    apart, old, new = nodes
    publisher, client = apart.client("p"), old.client("s", **kept())
    client.subscribe(("follow/x", 2))
    reach(publisher, client, "follow/x")
    run(apart, "cluster", "leave")
    for broker in (old, new):
        until(lambda: connected(broker) == NODES - 2, "the others know", 30)
    sent = [str(number) for number in range(500)]
    publisher.publish_many([("follow/x", payload) for payload in sent], 2)
    assert new.client("s", **kept()).connack.session_present
    until(lambda: old.counter("sessions.count") == 0, "the session has left")
    # What is acknowledged after that is on the disk after it.
    old.client("q").publish("follow/y", "x", 1, retain=True)
    old.kill()
    old.start()
    until(lambda: connected(old) == NODES - 2 and connected(new) == NODES - 2, "it is back", 30)
    client = new.client("s", **kept())
    assert apart.terminate() == 0
    apart.start()
    got = [client.message(30).payload.decode() for _ in sent]
    assert got + drain(client) == sent
    assert old.counter("messages.nodes.passed_on") >= len(sent)
    until(lambda: status(old)["disk_bytes"] == 0, "nothing waits any more", 30)
