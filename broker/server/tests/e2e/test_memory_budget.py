"""The memory budget reopens, follows the cgroup, and bounds requests."""

import signal
import string
from pathlib import Path
from urllib.error import HTTPError

import pytest

from broker import until
from machine import UNSHARE_MOUNTS, require_mount_namespaces
from replicated import LONG_FAILOVER_TIMEOUT, form
from test_api import api
from test_queues import MB, memory

pytestmark = pytest.mark.skein

BUDGET = {"node.max_memory": "128MB"}
# Its automaton is large, but quick to build.
WIDE = f"(?:{string.ascii_letters}{string.digits})"
ACL = "/authorization/sources/built_in_database"


def wait_for_pressure(broker, level):
    until(lambda: broker.metrics()["mqtt_memory_pressure"] == level, f"the pressure is {level}", 60, pause=0.2)


@pytest.mark.config(BUDGET | {"node.shards": 2, "store.enabled": False})
def test_a_full_broker_updates_retained_messages_and_reopens_after_deletions(broker):
    broker.expect_log("Memory is near")
    client, count, status = broker.client("p"), 0, b"s" * 8000
    while client.publish(f"r/{count}", status, 1, True).code != 0x97:
        count += 1
        assert count * len(status) < 128 * MB
    wait_for_pressure(broker, 1)
    # Both shards own some of these topics.
    for number in range(20):
        assert client.publish(f"r/{number}", status + b"s", 1, True).code == 0x97
        assert client.publish(f"r/{number}", status.upper(), 1, True).code == 0x10
        assert client.publish(f"new/{number}", b"s", 1, True).code == 0x97

    # This empties none of the allocator's pages.
    client.publish_many([(f"r/{number}", b"") for number in range(0, count, 2)], retain=True)
    wait_for_pressure(broker, 0)
    client, count = broker.client("new"), 0
    # These do not fit into the gaps.
    while client.publish(f"large/{count}", status * 3, 1, True).code != 0x97:
        count += 1
        assert memory(broker, "RssAnon") < 128 * MB
    assert count > 100


@pytest.mark.config({"store.enabled": False})
def test_an_idle_broker_returns_freed_memory(broker):
    client, topics = broker.client("p"), [f"r/{number}" for number in range(400)]
    for topic in topics:
        client.publish(topic, b"s" * 200_000, 1, True)
    full = memory(broker, "RssAnon")
    for topic in topics:
        client.publish(topic, b"", 1, True)
    # No request is made meanwhile, because allocating would return the memory too.
    until(lambda: memory(broker, "RssAnon") < full - 60 * MB, "the memory is returned", 30, pause=0.2)


def test_the_budget_follows_a_cgroup_limit_that_changes(idle, tmp_path):
    require_mount_namespaces()
    if "0::" not in Path("/proc/self/cgroup").read_text():
        pytest.skip("needs cgroup v2")
    limit = tmp_path / "cgroup" / "memory.high"
    limit.parent.mkdir()
    limit.write_text("max\n")
    enter = [*UNSHARE_MOUNTS, "sh", "-ec", 'mount --bind "$0" /sys/fs/cgroup; exec "$@"', str(limit.parent)]
    command = idle.command()
    idle.command = lambda: [*enter, *command]
    idle.expect_log("Memory is near")
    client = idle.start().client("p")

    limit.write_text(f"{MB}\n")
    wait_for_pressure(idle, 2)
    assert client.publish("t", "x", 1).code == 0x97
    assert api(idle, "POST", "/publish/bulk", [{"topic": "t", "payload": "x"}])[0] == 503
    assert api(idle, "POST", "/publish", {"topic": "t", "payload": "", "retain": True})[0] == 200
    assert api(idle, "POST", "/banned", {"as": "clientid_re", "who": "bad-.*"})[0] == 200

    limit.write_text("max\n")
    wait_for_pressure(idle, 0)
    assert idle.client("new").publish("t", "x", 1).code == 0x10
    idle.stop()


def test_a_bulk_request_is_limited_only_by_its_size(broker):
    broker.client("c")
    code, _ = api(broker, "POST", "/clients/c/subscribe/bulk", [{"topic": "#/t"}] * 10_001)
    assert code == 400
    broker.ask("POST", "/api/v5/clients/kickout/bulk", ["absent"] * 10_000 + ["c"], timeout=120)
    assert api(broker, "GET", "/clients/c")[0] == 404


def rewrite_rules(count):
    return [{"source_topic": "a/#", "re": rf"(\w{{1,100}})-{n}", "dest_topic": "b/$1"} for n in range(count)]


def acl_rules(count, pattern=None):
    rule = {"permission": "allow", "action": "all", "topic": "a/b/c"}
    return [
        {"username": f"u{n}", "rules": [rule | ({"clientid_re": f"{pattern}{n}"} if pattern else {})]}
        for n in range(count)
    ]


def attributes():
    return [
        {"set_as_attr": f"a{n}", "expression": r"nth(1, regex_extract(username, '(\w{1,100})'))"} for n in range(30)
    ]


def sql_rules():
    condition = " OR ".join(["regex_match(payload, '[a-z]{1,1000}')"] * 20)
    return {f"rule_engine.rules.r{n}": {"sql": f'SELECT * FROM "t" WHERE {condition}'} for n in range(100)}


LARGE_REQUESTS = {
    "rewrite": lambda: ("PUT", "/configs", {"rewrite": rewrite_rules(30)}),
    "attributes": lambda: ("PUT", "/configs", {"mqtt.client_attrs_init": attributes()}),
    "sql": lambda: ("PUT", "/configs", sql_rules()),
    "bans": lambda: ("POST", "/banned/bulk", [{"as": "clientid_re", "who": f"{WIDE}{{100}}{n}"} for n in range(100)]),
    "acl_patterns": lambda: ("POST", f"{ACL}/rules/users", acl_rules(1000, WIDE + "{12}")),
    "acl_import": lambda: ("POST", f"{ACL}/import_rules", {"rules": acl_rules(1)[0]["rules"] * 200_000}),
    "json": lambda: ("POST", f"{ACL}/rules/users", [{"a": 1}] * 350_000),
    "publish": lambda: ("POST", "/publish/bulk", [{"topic": "t", "payload": ""}] * 120_000),
}


@pytest.mark.config(BUDGET | {"authorization.sources": [{"type": "built_in_database"}]})
@pytest.mark.parametrize("kind", LARGE_REQUESTS)
def test_a_request_beyond_the_budget_is_refused(broker, kind):
    broker.expect_log("can't be applied")
    if kind in ("acl_import", "rewrite"):
        # These peak near 80 % of the budget. An allowance only keeps a request below the critical level.
        broker.expect_log("pressure=High")
    method, path, body = LARGE_REQUESTS[kind]()
    with pytest.raises(HTTPError) as refusal:
        broker.ask(method, f"/api/v5{path}", body, timeout=120)
    assert b"node.max_memory" in refusal.value.read()
    assert memory(broker, "VmHWM") - memory(broker, "RssFile") < 128 * MB
    wait_for_pressure(broker, 0)
    broker.client("new")


@pytest.mark.variant
@pytest.mark.config({"node.max_memory": "64MB", "rewrite": rewrite_rules(4)})
def test_large_patterns_load_at_startup_and_do_not_block_other_changes(broker):
    broker.expect_log("Memory is near")
    broker.ask("PUT", "/api/v5/configs", {"mqtt.max_topic_levels": 20}, timeout=120)


@pytest.mark.cluster
def test_a_node_with_little_memory_applies_what_the_cluster_has_committed(start, tmp_path, idle):
    def settings(index):
        return {"node.max_memory": ["2GB", "64MB"][index], "cluster.failover_timeout": LONG_FAILOVER_TIMEOUT}

    large, small = form(start, tmp_path, idle, settings, shards=(1, 1))
    small.expect_log("Memory is near")
    change = {"mqtt.client_attrs_init": attributes()[:12]}
    with pytest.raises(HTTPError) as refusal:
        small.ask("PUT", "/api/v5/configs", change, timeout=120)
    assert b"node.max_memory" in refusal.value.read()
    large.ask("PUT", "/api/v5/configs", change, timeout=120)
    until(lambda: "regex_extract" in small.get("/api/v5/configs"), "the small node has the change", 60, pause=0.2)


@pytest.mark.variant
@pytest.mark.config({"node.max_memory": "64MB"})
def test_a_reload_of_the_files_is_not_refused_for_lack_of_memory(broker):
    broker.expect_log("Memory is near")
    broker.settings["mqtt.client_attrs_init"] = attributes()[:12]
    broker.config_file()
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: "regex_extract" in broker.get("/api/v5/configs"), "the file is applied", 60, pause=0.2)
