"""The version rule with real nodes. `scripts/test upgrade` tests it against earlier releases."""

import json

import pytest

from replicated import form

pytestmark = pytest.mark.cluster

LIMIT = "cluster.max_feature_level"


def test_a_cluster_reports_its_level_and_takes_no_limit_below_it(start, tmp_path, idle):
    node, _ = form(start, tmp_path, idle, lambda index: {LIMIT: 4} if index == 0 else {}, shards=(1, 1))
    config = ("--config", str(node.config_file()))
    assert "feature level: 4" in node.cli("cluster", "status", *config).stdout
    features = json.loads(node.get("/api/v5/cluster"))["features"]
    assert (sorted(it["max_feature_level"] for it in features["nodes"]), features["refused"]) == ([4, 4], [])
    assert all(it["version"] in idle.cli("--version").stdout for it in features["nodes"])

    node.expect_log(f"config_refused.*{LIMIT}")
    refusal = node.cli("config", "set", LIMIT, "3", *config)
    assert refusal.returncode == 1 and LIMIT in refusal.stderr
    assert json.loads(node.get("/api/v5/config/pending")) == []


def test_a_file_with_a_limit_below_the_oldest_level_is_refused(tmp_path, idle):
    file = tmp_path / "held.conf"
    file.write_text(f"{LIMIT} = 3\n")
    checked = idle.cli("config", "check", str(file))
    output = checked.stdout + checked.stderr
    assert checked.returncode != 0 and LIMIT in output and "4 to 65535" in output, output


@pytest.mark.parametrize(("length", "is_valid"), [(210, True), (211, False)])
def test_the_name_of_a_node_leaves_room_for_its_version(tmp_path, idle, length, is_valid):
    key, file = tmp_path / "cluster.key", tmp_path / "long.conf"
    idle.cli("cluster", "keygen", str(key))
    file.write_text(f'node.name = "{"n" * length}"\ncluster {{ key_file = "{key}", bind = "127.0.0.1:7946" }}\n')
    checked = idle.cli("config", "check", str(file))
    assert (checked.returncode == 0) == is_valid, checked
    assert ("longer than 210 bytes" in checked.stdout + checked.stderr) != is_valid
