"""The version rule with real nodes. `scripts/test upgrade` tests it against earlier releases."""

import json

import pytest

from broker import until
from replicated import form, start_all, status

pytestmark = pytest.mark.cluster

LIMIT = "cluster.max_feature_level"


def test_a_cluster_reports_its_level_and_takes_no_limit_below_it(start, tmp_path, idle):
    node, _ = form(start, tmp_path, idle, lambda index: {LIMIT: 3} if index == 0 else {}, shards=(1, 1))
    config = ("--config", str(node.config_file()))
    assert "feature level: 3, and 4 once all nodes" in node.cli("cluster", "status", *config).stdout
    features = json.loads(node.get("/api/v5/cluster"))["features"]
    assert (sorted(it["max_feature_level"] for it in features["nodes"]), features["refused"]) == ([3, 4], [])
    assert all(it["version"] in idle.cli("--version").stdout for it in features["nodes"])

    node.expect_log(f"config_refused.*{LIMIT}")
    refusal = node.cli("config", "set", LIMIT, "2", *config)
    assert refusal.returncode == 1 and LIMIT in refusal.stderr
    assert json.loads(node.get("/api/v5/config/pending")) == []

    node.expect_log("config_refused.*dead_letter_ttl")
    refusal = node.cli("config", "set", "rule_engine.dead_letter_ttl", "7d", *config)
    assert refusal.returncode == 1 and "needs feature level 4" in refusal.stderr

    node.expect_log("config_refused.*`files`")
    schema = '{ type = avro, source = "\\"int\\"", files = [{ name = a, source = "{}" }] }'
    assert "needs feature level 4" in node.cli("config", "set", "schema_registry.schemas.s", schema, *config).stderr
    assert "needs feature level 4" in node.cli("delayed", "cancel", "t", *config).stderr
    node.expect_log("config_refused.*`tenant`")
    key = f'{{ secret_hash = "sha256${"0" * 64}", tenant = acme }}'
    refusal = node.cli("config", "set", "api.keys.k", key, *config)
    assert refusal.returncode == 1 and "`tenant` needs feature level 4" in refusal.stderr

    node.expect_log("config_refused.*sys/audit")
    rule = json.dumps({"sql": 'SELECT details FROM "$events/sys/audit"'})
    assert "needs feature level 4" in node.cli("config", "set", "rule_engine.rules.r", rule, *config).stderr
    assert "need feature level 4" in node.cli("request", "t", "x", "--expiry", "1h", *config).stderr

    node.expect_log("config_refused.*overflow = auto")
    queue = ("config", "set", "mq.declared.q")
    refusal = node.cli(*queue, "{ topic_filter = t, overflow = auto }", *config)
    assert refusal.returncode == 1 and "needs feature level 4" in refusal.stderr
    assert node.cli(*queue, "{ topic_filter = t, overflow = drop_oldest }", *config).returncode == 0


def test_the_level_rises_when_the_last_limit_is_removed(start, tmp_path, idle):
    node, other = form(start, tmp_path, idle, lambda index: {LIMIT: 3} if index == 0 else {}, shards=(1, 1))
    node.stop()
    del node.settings[LIMIT]
    start_all([node])
    until(lambda: all(status(it)["features"]["level"] == 4 for it in (node, other)), "the level rises", 30)


@pytest.mark.parametrize(("length", "is_valid"), [(210, True), (211, False)])
def test_the_name_of_a_node_leaves_room_for_its_version(tmp_path, idle, length, is_valid):
    key, file = tmp_path / "cluster.key", tmp_path / "long.conf"
    idle.cli("cluster", "keygen", str(key))
    file.write_text(f'node.name = "{"n" * length}"\ncluster {{ key_file = "{key}", bind = "127.0.0.1:7946" }}\n')
    checked = idle.cli("config", "check", str(file))
    assert (checked.returncode == 0) == is_valid, checked
    assert ("longer than 210 bytes" in checked.stdout + checked.stderr) != is_valid
