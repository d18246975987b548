"""A cluster is one broker to its operator: one API and one configuration."""

import base64
import json
import socket
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from bridges import call, ok, republish, rule
from broker import HOST, free_port, until
from replicated import collect, join, suspend
from test_accounts import PASSWORD, add_user, login
from test_api import api, run
from test_cluster import form, kept, reach

pytestmark = [pytest.mark.skein, pytest.mark.cluster]


def group(broker) -> dict:
    return ok(broker, "GET", "/cluster")["configuration"]


def settle(*nodes, voters=None):
    """Waits until all nodes are in one group with a leader."""
    expected = voters or sorted(node.settings["node.name"] for node in nodes)
    for node in nodes:
        until(lambda node=node: group(node)["voters"] == expected and group(node)["leader"], group(node), 30)


@pytest.fixture
def nodes(start, tmp_path, idle):
    running = form(start, tmp_path, idle)
    settle(*running)
    return running


def value(broker, key="log.level"):
    return next((row["value"] for row in ok(broker, "GET", "/configs") if row["key"] == key), None)


def change(broker, level, query=""):
    return call(broker, "PUT", f"/configs{query}", {"log.level": level})


def stream(broker, path):
    key = (broker.folder / "data/api.key").read_text().strip()
    headers = {"Authorization": "Basic " + base64.b64encode(key.encode()).decode()}
    url = f"http://{HOST}:{broker.api_port}/api/v5{path}"
    return urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=20)


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_commands_about_one_node_follow_the_node_flag(nodes):
    assert json.loads(run(nodes[0], "status", "--json", "--node", "n2"))["node"] == "n2"
    run(nodes[0], "log", "error", "--node", "n2")
    assert ["error" in run(node, "log") for node in nodes] == [False, False, True]


@pytest.mark.stable_cluster
def test_lists_span_the_cluster_by_page_and_by_cursor(nodes):
    names = []
    for number, node in enumerate(nodes):
        for index in range(3 + 2 * number):
            names.append(f"c{number}-{index}")
            node.client(names[-1]).subscribe((f"t/{names[-1]}", 1))
    whole = ok(nodes[0], "GET", "/clients")
    order = [row["clientid"] for row in whole["data"]]
    assert (sorted(order), whole["meta"]["count"]) == (names, 15)
    for filters in ("", "&like_clientid=c"):
        pages = [ok(nodes[page % 3], "GET", f"/clients?limit=4&page={page}{filters}") for page in range(1, 6)]
        assert [row["clientid"] for page in pages for row in page["data"]] == order
    found, cursor = [], ""
    for turn in range(9):
        page = ok(nodes[turn % 3], "GET", f"/clients?limit=4{cursor}")
        found += [row["clientid"] for row in page["data"]]
        if not page["meta"]["hasnext"]:
            break
        cursor = "&cursor=" + page["meta"]["cursor"]
    assert found == order
    assert {row["node"] for row in ok(nodes[0], "GET", "/clients?node=n2")["data"]} == {"n2"}
    assert call(nodes[0], "GET", "/clients?node=n9")[0] == 404
    assert call(nodes[0], "GET", "/clients?colour=red")[0] == 400
    assert [len(ok(nodes[1], "GET", path)["data"]) for path in ("/subscriptions", "/topics")] == [15, 15]
    assert len(run(nodes[0], "clients", "list", "--json").splitlines()) == 15
    assert len(run(nodes[0], "clients", "list", "--json", "--node", "n1").splitlines()) == 5

    assert ok(nodes[0], "GET", "/stats?aggregate=true")["sessions.count"] == 15
    assert {row["node"]: row["sessions.count"] for row in ok(nodes[0], "GET", "/stats")} == {"n0": 3, "n1": 5, "n2": 7}
    assert ok(nodes[0], "GET", "/monitor_current")["connections"] == 15
    assert ok(nodes[0], "GET", "/monitor_current/nodes/n1")["connections"] == 5
    assert sorted(row["connections"] for row in ok(nodes[2], "GET", "/nodes")) == [3, 5, 7]
    assert nodes[0].counter("sessions.count") == 3


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_client_is_found_traced_and_kicked_from_any_node(nodes):
    ok(nodes[0], "POST", "/trace", {"name": "t", "type": "clientid", "clientid": "c2"})
    first, second = nodes[1].client("c1"), nodes[2].client("c2")
    assert ok(nodes[0], "GET", "/clients/c2")["node"] == "n2"
    assert ok(nodes[0], "GET", "/clients/c2/why")["node"] == "n2"
    assert call(nodes[0], "GET", "/clients/nobody")[1]["code"] == "CLIENTID_NOT_FOUND"
    with stream(nodes[0], "/watch?clientid=c2") as watched:
        second.publish("seen/there", "x", 1)
        assert b"seen/there" in watched.readline()
    until(lambda: "seen/there" in nodes[1].get("/api/v5/trace/t/download"), "the trace has the packet")
    assert sorted(ok(nodes[1], "GET", "/trace")[0]["log_size"]) == ["n0", "n1", "n2"]
    ok(nodes[2], "DELETE", "/trace/t")
    assert ok(nodes[0], "GET", "/trace") == []
    ok(nodes[0], "POST", "/clients/kickout/bulk", ["c1", "c2"])
    assert [client.expect(wire.DISCONNECT).code for client in (first, second)] == [0x98, 0x98]


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_rule_and_a_login_hold_on_every_node_when_they_are_answered(nodes):
    out = nodes[0].client("out")
    out.subscribe(("out/#", 1))
    publishers = [node.client(f"p{number}") for number, node in enumerate(nodes)]
    for publisher in publishers:
        reach(publisher, out, "out/probe")
    assert "failed_nodes" not in rule(nodes[1], 'SELECT node FROM "t"', republish("out/1", payload="${node}"))
    for number, publisher in enumerate(publishers):
        publisher.publish("t", "x", 1)
        assert out.message().payload == f"n{number}".encode()
    metrics = ok(nodes[2], "GET", "/rules/r/metrics")
    assert (metrics["metrics"]["passed"], len(metrics["node_metrics"])) == (3, 3)

    user = {"username": "ada", "password": "correct horse 1"}
    ok(nodes[0], "POST", "/users", user)
    token = ok(nodes[1], "POST", "/login", user)["token"]
    url = f"http://{HOST}:{nodes[2].api_port}/api/v5/clients"
    with urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})) as answer:
        assert len(json.load(answer)["data"]) == 4
    ok(nodes[2], "POST", "/authentication", {"mechanism": "password_based", "backend": "built_in_database"})
    for node in nodes:
        node.dial().connect("stranger", code=0x86, user="nobody", password="x")


@pytest.mark.stable_cluster
def test_concurrent_changes_on_all_nodes_all_hold(nodes):
    def add(number):
        return rule(nodes[number % 3], 'SELECT * FROM "t"', name=f"r{number:02}")["id"]

    with ThreadPoolExecutor(6) as pool:
        added = list(pool.map(add, range(12)))
    for node in nodes:
        assert [each["id"] for each in ok(node, "GET", "/rules")["data"]] == added
    assert [each["version"] for each in ok(nodes[0], "GET", "/config/history")] == list(range(12, 0, -1))


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_node_can_have_a_value_of_its_own(nodes):
    former = value(nodes[2])
    assert change(nodes[0], "error", "?node=n2")[0] == 200
    (own,) = ok(nodes[0], "GET", "/config/history?node=n2")[0]["changes"]
    assert (own["before"], own["before_inherits"], own["after"]) == (None, former, "error")
    failed = change(nodes[0], "warning")[1]["failed_nodes"]
    assert failed == [{"node": "n2", "reason": "it keeps a value of its own for `log.level`"}]
    assert [value(node) for node in nodes] == ["warning", "warning", "error"]
    run(nodes[1], "config", "reset", "log.level", "--node", "n2")
    assert value(nodes[2]) == "warning"
    ok(nodes[1], "PUT", "/configs", {"node.weight": 3})
    assert [value(node, "node.weight") for node in nodes] == [1, 3, 1]


def check_history(asked, nodes):
    for level in ("error", "warning"):
        run(asked, "config", "set", "log.level", level)
    run(asked, "config", "rollback", "1")
    assert {value(node) for node in nodes} == {"error"}
    history = [json.loads(line) for line in run(nodes[-1], "config", "history", "--json").splitlines()]
    assert [(each["version"], each["by"], each["keys"], each.get("restores")) for each in history] == [
        (3, "local", ["log.level"], 1),
        (2, "local", ["log.level"], None),
        (1, "local", ["log.level"], None),
    ]
    assert "(rollback to 1)" in run(asked, "config", "history").splitlines()[1]
    asked.expect_log("config_refused")
    assert "0 to 3" in call(asked, "POST", "/config/rollback", {"version": 9})[1]["message"]
    run(asked, "config", "rollback", "0")
    assert {value(node) for node in nodes} == {"info"}


@pytest.mark.stable_cluster
def test_a_cluster_has_a_history_and_rolls_back(nodes):
    check_history(nodes[0], nodes)


def test_a_single_broker_has_a_history_and_rolls_back(broker):
    check_history(broker, [broker])


@pytest.mark.parametrize(
    "is_cluster", [False, pytest.param(True, marks=pytest.mark.variant)], ids=["single", "cluster"]
)
def test_a_rollback_revives_no_account_unless_asked_to(request, tmp_path, is_cluster):
    nodes = request.getfixturevalue("nodes") if is_cluster else [request.getfixturevalue("broker")]
    first, last = nodes[0], nodes[-1]
    (tmp_path / "keys").write_text("listed:secret\n")
    section = {"token_expired_time": "1h", "users": {"eve": {"password_hash": f"$plain${PASSWORD}", "role": "viewer"}}}
    ok(first, "PUT", "/configs", {"dashboard": section, "api.key_file": str(tmp_path / "keys")})
    keys = ["listed:secret", "leaked:" + ok(first, "POST", "/api_key", {"name": "leaked"})["api_secret"]]
    for name in ("ada", "gone", "demoted"):
        add_user(first, name)
    version = str(ok(first, "GET", "/config/history")[0]["version"])

    def valid(node):
        roles = {user["username"]: user["role"] for user in ok(node, "GET", "/users")}
        found = [api(node, "GET", "/rules", key=key)[0] == 200 for key in keys]
        found += [isinstance(login(node, name), str) for name in ("ada", "gone", "eve")]
        return [*found, roles["demoted"] == "administrator"]

    ok(first, "PUT", "/configs", {"dashboard": {"token_expired_time": "2h"}, "api.key_file": None})
    ok(first, "DELETE", "/api_key/leaked")
    ok(first, "DELETE", "/users/gone")
    ok(first, "PUT", "/users/demoted", {"role": "viewer"})
    ok(first, "POST", "/users/ada/change_pwd", {"old_pwd": PASSWORD, "new_pwd": PASSWORD * 2})
    assert "not rolled back" in run(last, "config", "rollback", version)
    for node in nodes:
        assert (valid(node), value(node, "dashboard.token_expired_time")) == ([False] * 6, "1h")
        assert isinstance(login(node, "ada", PASSWORD * 2), str)
    assert "rolled back too" in run(last, "config", "rollback", version, "--include-accounts")
    # A rollback deletes no account either.
    ok(first, "POST", "/config/rollback", {"version": 0})
    for node in nodes:
        assert (valid(node), value(node, "dashboard.token_expired_time")) == ([True] * 6, "12h")


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_change_that_a_node_cannot_apply_is_refused(nodes):
    port = free_port()
    listener = {"listeners.tcp.more.bind": f"{HOST}:{port}"}
    with socket.create_server((HOST, port)):
        status, answer = call(nodes[0], "PUT", "/configs", listener)
        assert status == 409 and str(port) in answer["message"]
        assert change(nodes[1], "error") == (200, {"message": "configuration accepted, listeners unchanged"})
        assert {value(node, "listeners.tcp.more.bind") for node in nodes} == {None}
    users = nodes[0].folder / "users"
    users.write_text("")
    nodes[0].expect_log("no entries|is empty")
    status, answer = call(nodes[0], "PUT", "/configs", {"api.key_file": "users"})
    assert status == 409 and all(it in answer["message"] for it in ("node n1", "node n2", "users"))
    assert {value(node, "api.key_file") for node in nodes} == {""}


@pytest.mark.variant
def test_a_node_that_is_away_is_named_and_catches_up_as_new_ones_do(nodes, start):
    suspend(nodes[2])
    try:
        assert [each["node"] for each in ok(nodes[0], "GET", "/clients")["failed_nodes"]] == ["n2"]
    finally:
        nodes[2].kill()
    assert [each["node"] for each in change(nodes[0], "error")[1]["failed_nodes"]] == ["n2"]
    with stream(nodes[0], "/stats") as answer:
        assert json.loads(answer.headers["Skein-Failed-Nodes"])[0]["node"] == "n2"
    listed = nodes[0].cli("clients", "list", "--config", str(nodes[0].config_file()))
    assert listed.returncode == 0 and "warning: node n2" in listed.stderr
    late = [nodes[2].start(), join(start, nodes[0], "n3", {"node.role": "replicant"})]
    for node in late:
        until(lambda node=node: value(node) == "error", "it has caught up", 30)
    until(lambda: group(nodes[0])["learners"] == ["n3"], "the replicant follows")
    assert change(late[1], "warning")[0] == 200 and value(nodes[0]) == "warning"


def test_without_a_majority_changes_stop_until_recovery(nodes):
    assert change(nodes[0], "warning")[0] == 200
    for node in nodes:
        node.kill()
        node.process = None
    survivor = nodes[0].start(ready=False)
    assert until(lambda: value(survivor), "it shows its configuration") == "warning"
    status, answer = change(survivor, "error")
    assert status == 503 and "majority" in answer["message"]
    ok(survivor, "POST", "/banned", {"as": "clientid", "who": "bad"})
    survivor.expect_log("config_recovered")
    assert "version 1" in run(survivor, "cluster", "recover")
    assert change(survivor, "error")[0] == 200
    returned = nodes[1].start()
    until(lambda: value(returned) == "error", "it joins the new group", 30)
    settle(survivor, returned)
    assert call(returned, "POST", "/cluster/recover")[0] == 400


@pytest.mark.variant
def test_values_from_before_the_shared_configuration_stay_in_force(nodes):
    nodes[2].stop()
    released = {"log.level": {"value": '"error"', "by": "ada", "at": "2026-01-01T00:00:00Z"}}
    (nodes[2].folder / "data/changes.json").write_text(json.dumps(released))
    nodes[2].start()
    assert change(nodes[0], "warning")[0] == 200
    assert [value(node) for node in nodes] == ["warning", "warning", "error"]
    assert change(nodes[2], "off")[0] == 200
    assert [value(node) for node in nodes] == ["off"] * 3


def test_a_standalone_broker_becomes_a_cluster_with_its_data(broker, start, tmp_path):
    rule(broker, 'SELECT * FROM "unused"')
    subscriber = broker.client("s", **kept())
    subscriber.subscribe(("t", 1))
    subscriber.disconnect()
    broker.client("p").publish("t", "queued", 1, retain=True)
    broker.stop()
    port, key = free_port(), tmp_path / "cluster.key"
    assert broker.cli("cluster", "keygen", str(key)).returncode == 0
    cluster = {"key_file": str(key), "bind": f"0.0.0.0:{port}", "advertise": "localhost", "seeds": [f"{HOST}:{port}"]}
    broker.settings |= {f"cluster.{name}": each for name, each in cluster.items()} | {"node.name": "n0"}
    broker.expect_log("A node is down")
    other = join(start, broker.start(), "n1", {"cluster.bind": f"localhost:{free_port()}"})
    settle(broker, other)
    until(lambda: call(other, "GET", "/rules/r")[0] == 200, "the rule is shared")
    assert collect(other, "s", 1) == ["queued"]
    until(lambda: call(other, "GET", "/mqtt/retainer/message/t")[0] == 200, "the retained message is shared")


@pytest.mark.variant
def test_a_broker_that_joins_another_configuration_keeps_its_values_to_itself(nodes, broker):
    assert change(nodes[0], "warning")[0] == 200
    rule(broker, 'SELECT * FROM "unused"')
    broker.stop()
    broker.settings |= {key: nodes[0].settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    broker.settings |= {"node.name": "n3", "cluster.bind": f"{HOST}:{free_port()}"}
    broker.expect_log("A node is down")
    settle(broker.start(), *nodes)
    until(lambda: value(broker) == "warning", "it takes the cluster's values")
    assert [call(node, "GET", "/rules/r")[0] for node in (broker, nodes[0])] == [200, 404]

    def alarms():
        return [(row["node"], row["name"]) for row in ok(nodes[1], "GET", "/alarms")["data"]]

    until(lambda: ("n3", "config_not_shared") in alarms(), "the alarm is raised", 30, pause=0.2)
