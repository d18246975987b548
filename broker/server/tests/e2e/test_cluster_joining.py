"""A new node takes neither clients nor partitions while it copies the cluster's users."""

import hashlib
import json
import re
import signal
import urllib.error

import pytest

from bridges import ok
from broker import HOST, free_port, until
from replicated import LONG_FAILOVER_TIMEOUT, PEER_WARNINGS, SERVER_UNAVAILABLE, form, status, suspend, try_connect
from test_disk import syncs

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
USERS = 40_000
LAST = {"user": f"u{USERS - 1:05}", "password": b"secret"}
AUTHENTICATION = "authentication = [{backend = built_in_database, password_hash_algorithm.name = sha256}]"


def refusal(node, path):
    with pytest.raises(urllib.error.HTTPError) as error:
        node.get(path)
    return error.value.read().decode()


def copied(node):
    """The number of users, according to a node that must still be joining."""
    reason = json.loads(refusal(node, "/status?format=json"))["not_ready"]
    assert reason["code"] == "joining", reason
    return int(re.search(r"(\d+) users", reason["message"])[1])


def voter_counts(node):
    """The sizes of the committed sets of voters. During a change there are two, and each needs a majority."""
    state = json.loads((node.folder / "data/consensus/state.json").read_text())
    return [len(it) for it in state["content"]["membership"]["membership"]["configs"]]


@pytest.fixture
def copying(start, tmp_path, idle):
    """A node with users, and a new one whose slow disk keeps it copying them for far longer than `cluster.join_wait`."""
    (old,) = form(
        start, tmp_path, idle, {"cluster.failover_timeout": LONG_FAILOVER_TIMEOUT}, AUTHENTICATION, shards=(1,)
    )
    digest = hashlib.sha256(b"saltsecret").hexdigest()
    for first in range(0, USERS, 5000):
        users = [
            {"user_id": f"u{number:05}", "password_hash": digest, "salt": "salt"}
            for number in range(first, first + 5000)
        ]
        ok(old, "POST", "/authentication/password_based:built_in_database/import_users", users)
    new = start({"node.name": "new"}, text=AUTHENTICATION)
    new.stop()
    new.settings |= {key: value for key, value in old.settings.items() if key.startswith(("cluster.", "overload"))}
    new.settings |= {"cluster.bind": f"{HOST}:{free_port()}", "cluster.join_wait": "4s", "cluster.recover_after": "1s"}
    new.expect_log(PEER_WARNINGS)
    syncs(new, "delay_enter=2000000", "users")
    new.start(ready=False)
    del new.command
    until(lambda: copied(new) >= 3000 and "cluster_copying" in new.log(), "the copy makes progress", 40)
    return old, new


def test_a_node_stays_closed_through_a_hung_source_and_a_restart(copying):
    old, new = copying
    new.client("device", code=SERVER_UNAVAILABLE, **LAST)
    assert "Copied so far" in ok(new, "GET", "/clients/device/why")["refusals"][0]["detail"]
    assert refusal(new, "/health/ready") == "not ready, joining\n"
    assert len(status(old)["partitions"]["nodes"]) == 1
    assert all(try_connect(old, f"device-{number}", **LAST) for number in range(10))
    suspend(old)
    try:
        new.kill()
        new.settings["cluster.join_wait"] = "100ms"
        lines = new.log().count("cluster_copying")
        new.start(ready=False)
        until(lambda: new.log().count("cluster_copying") > lines, "it reports the stalled copy", 30)
        assert 3000 <= copied(new) < USERS
        new.client("device", code=SERVER_UNAVAILABLE, **LAST)
    finally:
        old.process.send_signal(signal.SIGCONT)
    until(new.ready, "it has joined", 60)
    new.client("device", **LAST)


@pytest.mark.variant
def test_an_operator_opens_a_node_whose_source_is_lost(copying):
    old, new = copying
    new.kill()
    old.kill()
    old.process = None
    new.expect_log("config_recovered")
    new.start(ready=False)
    assert copied(new) < USERS
    ok(new, "POST", "/cluster/recover")
    until(new.ready, "it serves with what it has", 60)
    new.client("device", user="u00000", password=b"secret")


@pytest.mark.variant
def test_an_operator_opens_joining_nodes_that_have_a_majority(copying, start):
    old, new = copying
    third = start({"node.name": "third"}, text=AUTHENTICATION)
    third.stop()
    third.settings |= {key: value for key, value in new.settings.items() if key.startswith(("cluster.", "overload"))}
    third.settings["cluster.bind"] = f"{HOST}:{free_port()}"
    third.expect_log(PEER_WARNINGS)
    syncs(third, "delay_enter=2000000", "users")
    third.start(ready=False)
    del third.command
    until(lambda: voter_counts(new) == voter_counts(third) == [3], "all three vote", 60)
    old.kill()
    old.process = None
    new.kill()
    third.kill()
    for node in (new, third):
        node.expect_log("config_recovered")
        node.start(ready=False)
    until(lambda: status(new)["configuration"]["leader"] in ("new", "third"), "they elect a leader", 60)
    assert copied(new) < USERS
    ok(new, "POST", "/cluster/recover")
    for node in (new, third):
        until(node.ready, "it serves with what it has", 60)
