"""The feature level with real nodes. `scripts/test-cluster --upgrade` tests it against the previous release."""

import json

from bridges import call, ok
from broker import HOST, free_port, until
from replicated import PEER_WARNINGS, collect, form, status, store_session, wait_until_replicated

LIMIT = "cluster.max_feature_level"


def levels(nodes):
    return {status(node)["features"]["level"] for node in nodes}


def test_the_level_rises_with_the_last_node_and_then_an_older_one_is_refused(start, tmp_path, idle):
    # The first node founds the cluster, at its own level.
    nodes = form(start, tmp_path, idle, lambda index: {LIMIT: 1} if index == 0 else {}, shards=(1, 2, 1))
    held, newer, _ = nodes
    config = ("--config", str(newer.config_file()))
    store_session(newer, "meter", ("a", 1))
    assert newer.client().publish("a", "before", 1).code == 0
    assert "feature level: 1, and 3 once all nodes" in newer.cli("cluster", "status", *config).stdout
    features = json.loads(newer.get("/api/v5/cluster"))["features"]
    assert [it["max_feature_level"] for it in features["nodes"]] == [1, 3, 3]
    assert all(it["version"] in idle.cli("--version").stdout for it in features["nodes"])
    odd = {"topic": "line\nbreak", "payload": "x"}
    session = {"expiry_interval": 1, "disconnected_at": "2020-01-01T00:00:00Z", "messages": [odd]}
    for request in [
        ("POST", "/publish", odd),
        ("POST", "/mqtt/retainer/import", [odd]),
        ("PUT", "/clients/c/session", session),
    ]:
        assert "needs feature level 3" in call(newer, *request)[1]["message"]

    held.stop()
    del held.settings[LIMIT]
    held.start()
    until(lambda: levels(nodes) == {3}, "the level has risen")
    wait_until_replicated(nodes)
    ok(newer, "POST", "/publish", odd)

    newer.expect_log("config_refused.*feature level 3")
    assert "already uses feature level 3" in newer.cli("config", "set", LIMIT, "1", *config).stderr
    newer.settings[LIMIT] = 1
    assert "already uses feature level 3" in newer.cli("config", "reload", "--config", str(newer.config_file())).stderr
    del newer.settings[LIMIT]
    assert json.loads(newer.get("/api/v5/config/pending")) == []
    assert newer.cli("config", "set", LIMIT, "3", "--config", str(newer.config_file())).returncode == 0

    shared = {key: newer.settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    old = start(shared | {"node.name": "old", "cluster.bind": f"{HOST}:{free_port()}", LIMIT: 1}, ready=False)
    for node in [*nodes, old]:
        node.expect_log(f"{PEER_WARNINGS}|node_too_old|feature_level_unsupported")
    until(lambda: "the cluster uses feature level 3" in old.log(), "the node says why it is refused")
    until(lambda: [it["name"] for it in status(newer)["features"]["refused"]] == ["old"], "the refusal is listed")
    assert len(status(newer)["nodes"]) == 2
    assert not old.ready()
    assert "supports only level 1" in newer.cli("cluster", "join", old.settings["cluster.bind"], *config).stderr
    assert newer.client().publish("a", "after", 1).code == 0
    assert collect(held, "meter", 2) == ["before", "after"]
