"""A running node of the release before the previous one, `REFUSED_SKEIN`. `scripts/test --all upgrade` names this file."""

import os
import subprocess

from broker import until
from replicated import PEER_WARNINGS, collect, form, start_all, status, store_session, wait_until_settled


def version(program):
    return subprocess.check_output([program, "--version"], text=True).split()[1]


def test_a_rolling_upgrade_is_refused_and_a_full_restart_keeps_the_data(start, tmp_path, idle, monkeypatch):
    old, new = os.environ["REFUSED_SKEIN"], os.environ["SKEIN_BIN"]
    with monkeypatch.context() as patch:
        patch.setenv("SKEIN_BIN", old)
        nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    *others, upgraded = nodes
    for node in nodes:
        node.expect_log(f"{PEER_WARNINGS}|node_too_old|node_not_ready")
    store_session(others[0], "meter", ("a", 1))
    assert others[0].client().publish("a", "before", 1).code == 0

    upgraded.stop()
    upgraded.spawn()
    until(lambda: upgraded.log().count("node_too_old") == 2, "both old nodes are refused")
    refused = status(upgraded)["features"]["refused"]
    assert sorted(it["name"] for it in refused) == ["n0", "n1"]
    reason = refused[0]["reason"]
    assert f"it runs Skein {version(old)}, and this node runs Skein {version(new)}" in reason
    assert "stop all nodes and upgrade them together" in reason
    assert reason in upgraded.log()
    config = ("--config", str(upgraded.config_file()))
    assert reason in upgraded.cli("cluster", "status", *config).stdout
    assert reason in upgraded.cli("cluster", "join", others[0].settings["cluster.bind"], *config).stderr
    assert "too old for this one" in upgraded.cli("cluster", "recover", *config).stderr
    until(lambda: not any(it["links_open"] for it in status(upgraded)["nodes"]), "no link is open")
    until(lambda: not upgraded.ready() and all(it.ready() for it in others), "the old majority serves", 30)
    assert others[0].client().publish("a", "beside", 1).code == 0

    for node in nodes:
        node.stop()
    start_all(nodes)
    wait_until_settled(nodes)
    assert collect(upgraded, "meter", 2) == ["before", "beside"]
