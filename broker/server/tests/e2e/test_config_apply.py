"""A configuration file from git: its difference to a cluster, applying it, and the alarm of a node that differs."""

import pytest

from bridges import call, ok
from broker import HOST, until
from commands import ACCESS, RULE, config, versions
from replicated import form

pytestmark = [pytest.mark.skein, pytest.mark.management]
OPEN = "authentication = []\nauthorization.sources = []"


def differing(broker):
    alarms = ok(broker, "GET", "/alarms")["data"]
    return [(it["node"], it["message"]) for it in alarms if it["name"] == "config_differs"]


@pytest.mark.stable_cluster
def test_in_a_cluster_a_file_repairs_the_node_that_differs(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, text=lambda index: ACCESS if index < 2 else OPEN)
    until(lambda: differing(nodes[0]), "the alarm is raised", 60, pause=0.5)
    [(node, message)] = differing(nodes[0])
    assert (node, message.split(": ")[1]) == ("n2", "`authentication`, `authorization`")
    assert message.startswith("Node n2 differs from n0, n1")
    assert "+ authentication[0].backend" in config(nodes[0], "diff", ACCESS, "--prune", "--node", "n2", code=1)

    text = ACCESS + RULE + "mqtt.max_inflight = 7"
    assert "+ mqtt.max_inflight = 7" in config(nodes[0], "diff", text, code=1)
    config(nodes[0], "apply", text)
    assert "nothing to change" in config(nodes[1], "apply", text)
    for node in nodes:
        config(node, "diff", text, "--prune")
    assert versions(nodes[2]) == 1
    until(lambda: not differing(nodes[0]), "the alarm is cleared", 60, pause=0.5)

    assert "authentication ends" in config(nodes[2], "apply", RULE, "--prune", code=1)
    assert versions(nodes[2]) == 1


def test_a_file_is_applied_whole_or_not_at_all(start):
    broker = start()
    broker.expect_log("config_refused")
    for mistake, cause in [
        ("mqtt.max_inflite = 1", "did you mean `mqtt.max_inflight`"),
        (RULE.replace("SELECT", "CHOOSE"), "rule_engine.rules.r"),
        (f'listeners.tcp.busy.bind = "{HOST}:{broker.api_port}"', str(broker.api_port)),
        ("log.level = ${UNSET}", "UNSET"),
        ("mqtt {", "fleet.conf"),
    ]:
        assert cause in config(broker, "apply", f"mqtt.max_receive = 7\n{mistake}", code=1)
    config(broker, "apply", "mqtt.max_receive = 7", "--dry-run")
    assert versions(broker) == 0
    status, answer = call(broker, "POST", "/config/apply", {"config": 'include "skein.conf"'})
    assert (status, "`include` is not allowed" in answer["message"]) == (400, True)


@pytest.mark.core
def test_pruning_removes_what_the_file_lacks_but_no_account(start):
    broker = start()
    broker.expect_log("config_refused")
    ok(broker, "POST", "/users", {"username": "admin", "password": "correct horse"})
    config(broker, "apply", ACCESS + RULE)
    assert "unless you prune them: rule_engine.rules.r" in config(broker, "apply", ACCESS)
    assert "- rule_engine.rules.r" not in config(broker, "diff", ACCESS)
    assert "- rule_engine.rules.r" in config(broker, "diff", ACCESS, "--prune", code=1)
    assert len(ok(broker, "GET", "/rules")["data"]) == 1
    config(broker, "apply", ACCESS, "--prune")
    assert ok(broker, "GET", "/rules")["data"] == []
    assert "--yes" in config(broker, "apply", RULE, "--prune", code=1)
    config(broker, "apply", RULE, "--prune", "--yes")
    assert (ok(broker, "GET", "/authentication"), len(ok(broker, "GET", "/users"))) == ([], 1)


def test_pruning_keeps_the_file_of_api_keys(start):
    broker = start()
    keys = broker.folder / "keys"
    keys.touch(0o600)
    ok(broker, "PUT", "/configs", {"api.key_file": str(keys)})
    assert "not applied: api.key_file" in config(broker, "apply", RULE, "--prune")
    assert "api.key_file" not in ok(broker, "GET", "/config/history")[0]["keys"]


def test_an_export_has_no_difference_until_a_secret_changes(start):
    secret = "hush" * 8
    broker = start({"authentication": [{"mechanism": "jwt", "secret": secret}]}, text=RULE)
    exported = ok(broker, "POST", "/config/export")
    [name] = exported["variables"]
    config(broker, "diff", exported["config"], environment={name: secret})
    said = config(broker, "diff", exported["config"], code=1, environment={name: secret.upper()})
    assert "+ authentication[0].secret" in said
    assert "hush" not in said.lower()
