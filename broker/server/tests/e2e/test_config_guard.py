"""No way of changing the configuration ends protection unasked, and a change is in force on all live nodes or on none."""

import json
import socket
import urllib.error

import pytest

from bridges import OPEN_ACCESS, call, ok
from broker import HOST, free_port, until
from commands import ACCESS, RULE, config, versions
from replicated import (
    PEER_WARNINGS,
    PERSISTENT,
    SERVER_UNAVAILABLE,
    SHARED_CPUS,
    connect,
    form,
    start_all,
    wait_until_settled,
)

pytestmark = [pytest.mark.skein, pytest.mark.management]
NOT_AUTHORIZED = 0x87
TENANT = """
mqtt.client_attrs_init = [{ set_as_attr = tenant, expression = username }]
tenants.attribute = tenant
"""
ISOLATED = TENANT + "tenants.isolate = true\n"
DENY = 'authorization.sources = [{ type = file, rules = "deny all publish valves/#\\nallow all" }]\n'


def command(broker, *arguments, code=0):
    ran = broker.cli(*arguments, "--config", str(broker.config_file()))
    assert ran.returncode == code, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


def value(node, key):
    return next((row["value"] for row in ok(node, "GET", "/configs") if row["key"] == key), None)


def obstacle(node):
    """Why a node is not ready; empty if it is, or does not answer."""
    try:
        node.get("/status?format=json")
    except urllib.error.HTTPError as error:
        return json.loads(error.read())["not_ready"]["message"]
    except OSError:
        pass
    return ""


def denies(node):
    with node.client() as client:
        return client.publish("valves/1", "open", 1).code == NOT_AUTHORIZED


def isolates(node):
    """Whether one tenant misses the retained message of another."""
    writer, reader = (connect(node, name, user=name, password=b"x") for name in ("globex", "acme"))
    with writer, reader:
        writer.publish("secret", "of globex", 1, retain=True)
        reader.subscribe(("secret", 1), ("own", 1))
        reader.publish("own", "of acme", 0)
        return reader.message().topic == "own"


def member(start, seed, name, text="", seeds=None):
    """Starts a node with an empty disk, and does not wait until it is ready."""
    settings = SHARED_CPUS | {key: seed.settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    settings |= {"node.name": name, "cluster.bind": f"{HOST}:{free_port()}"} | (seeds or {})
    node = start(settings, text=text, ready=False)
    node.expect_log(PEER_WARNINGS)
    return node


@pytest.mark.parametrize(
    ("kept", "omitted", "written"),
    [
        pytest.param("", DENY, "authorization.sources = []", marks=pytest.mark.core, id="acl"),
        pytest.param("", "authentication = [{ backend = built_in_database }]\n", "authentication = []", id="login"),
        pytest.param(TENANT, "tenants.isolate = true\n", "tenants.isolate = false", id="isolation"),
    ],
)
def test_a_file_ends_protection_only_by_writing_it_out(start, kept, omitted, written):
    broker = start(text=kept + omitted)
    broker.expect_log("config_refused")
    broker.text = kept
    advice = f"write `{written}`"
    assert advice in command(broker, "config", "reload", code=1)
    checked = broker.cli("config", "check", str(broker.config_file()))
    assert checked.returncode == 1 and advice in checked.stdout
    broker.stop()
    assert advice in command(broker, "run", code=1)
    broker.text = kept + written
    broker.start()
    if omitted == DENY:
        broker.text = ACCESS + 'authorization.sources += { rules = "allow all" }'
        command(broker, "config", "reload")
        broker.text = ACCESS
        assert "an ACL source ends" in command(broker, "config", "reload")
        broker.text = "authentication = []\n" + written
        command(broker, "config", "reload")
    # From now on there is nothing to lose.
    broker.text = kept
    command(broker, "config", "reload")


def test_a_truncated_file_is_not_reloaded(broker):
    broker.expect_log("config_refused")
    broker.config_file().write_text("")
    status, answer = call(broker, "PUT", "/config/reload")
    assert status == 409 and "no longer has `node.data_dir`" in answer["message"]
    broker.client()


def test_a_missing_include_prevents_the_start(idle):
    idle.text = 'include "site.conf"'
    assert "site.conf is missing" in command(idle, "run", code=1)


def test_a_confirmed_change_is_no_omission_at_the_next_start(broker):
    broker.expect_log("config_refused")
    config(broker, "apply", ISOLATED + DENY)
    assert "`tenants.isolate` is not in force" in config(broker, "diff", ISOLATED + DENY, code=1)
    said = config(broker, "apply", TENANT + DENY, "--prune", code=1)
    assert "isolation ends" in said and "connected clients: 0" in said
    config(broker, "apply", DENY, "--prune", "--yes")
    broker.stop()
    broker.start().stop()
    assert "the ACL ends" in command(broker, "config", "reset", "authorization", code=1)
    assert denies(broker.start())
    broker.stop()
    command(broker, "config", "reset", "authorization", "--yes")
    assert not denies(broker.start())


def test_an_unchanged_file_cuts_off_no_enrolled_device(broker):
    broker.expect_log("config_refused")
    tokens = f'authentication = [{{ mechanism = jwt, secret = "{"hush" * 8}" }}]'
    config(broker, "apply", tokens)
    command(broker, "devices", "enrol", "meter-1", "meter-2")
    assert "stored users: 2" in config(broker, "apply", tokens, code=1)
    assert len(ok(broker, "GET", "/authentication")) == 2


def test_a_file_appends_to_the_list_of_the_node_and_an_empty_one_is_refused(start):
    broker = start(text=DENY)
    appended = "authorization.sources += { type = built_in_database }"
    config(broker, "apply", appended)
    config(broker, "diff", appended, "--prune")
    assert value(broker, "authorization.sources[1].type") == "built_in_database" and denies(broker)
    for text in ("", "# Nothing was rendered.\n"):
        assert "no settings" in config(broker, "apply", text, "--prune", "--yes", code=1)
    assert versions(broker) == 1


@pytest.mark.stable_cluster
def test_a_change_that_one_node_refuses_is_in_force_on_none(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    text = "authorization.sources = [{ type = file, path = fleet.acl }]"
    for node in nodes[:2]:
        (node.folder / "fleet.acl").write_text("deny all publish valves/#\nallow all\n")
    for words in (["diff", text], ["apply", text, "--dry-run"], ["apply", text]):
        said = config(nodes[0], *words, code=1)
        assert "node n2" in said and "fleet.acl" in said and "node n1" not in said
    assert versions(nodes[0]) == 0 and not any(map(denies, nodes))
    (nodes[2].folder / "fleet.acl").write_text("deny all publish valves/#\nallow all\n")
    config(nodes[0], "apply", text)
    assert all(map(denies, nodes))

    # On one machine, each node finds the port free, and only the first gets it.
    port = free_port()
    status, answer = call(nodes[0], "PUT", "/configs", {"listeners.tcp.more.bind": f"{HOST}:{port}"})
    assert status == 409 and str(port) in answer["message"]
    assert {value(node, "listeners.tcp.more.bind") for node in nodes} == {None}
    socket.create_server((HOST, port)).close()

    clients = [node.client() for node in nodes]
    status, answer = call(nodes[1], "PUT", "/configs", {"authorization.sources": []})
    assert status == 409 and f"connected clients: {len(clients)}" in answer["message"]
    ok(nodes[1], "PUT", "/configs?node=n2", {"authorization.sources": []}, OPEN_ACCESS)
    for word in ("diff", "apply"):
        assert "node n2: it keeps a value of its own" in config(nodes[0], word, text, code=1)


@pytest.mark.stable_cluster
def test_an_export_takes_no_nodes_values_to_another(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, text="mqtt.max_inflight = 7", shards=(1, 1))
    exported = command(nodes[0], "config", "export")
    whole = command(nodes[0], "config", "export", "--node", "n0")
    own = [f"{HOST}:{nodes[0].port}", f"{HOST}:{nodes[0].api_port}", '"n0"', nodes[0].settings["node.data_dir"]]
    assert [it in exported for it in own] == [False] * 4 and [it in whole for it in own] == [True] * 4
    nodes[1].text = ""
    command(nodes[1], "config", "reload")
    assert "on node n1, the file also changes mqtt.max_inflight" in config(nodes[0], "diff", exported, code=1)
    for text in (exported, whole):
        config(nodes[1], "apply", text, "--prune")
        assert [value(node, "listeners.tcp.default.bind") for node in nodes] == [f"{HOST}:{it.port}" for it in nodes]
        assert [value(node, "node.name") for node in nodes] == ["n0", "n1"]


@pytest.mark.cluster
def test_a_node_that_is_new_or_was_down_restarts_to_isolate_tenants(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    users = tmp_path / "users"
    users.write_text("acme:$plain$x\nglobex:$plain$x\n")
    text = ISOLATED + f'authentication = [{{ file = "{users}" }}]\n'
    nodes[2].stop()
    assert "restart of n0, n1" in config(nodes[0], "apply", text + RULE)
    assert "node n2 has not reported its messages, and may have some of rule r" in config(
        nodes[0], "apply", text, "--prune", code=1
    )
    assert "restart of n0, n1" in config(nodes[0], "diff", text, code=1)
    nodes[2].start(ready=False)
    until(lambda: nodes[2].ready() and value(nodes[2], "tenants.isolate") is True, "it has restarted", 60)
    assert not any("config_needs_start" in node.log() for node in nodes[:2])
    for node in nodes[:2]:
        wait_until_settled(nodes)
        node.stop()
        node.start()
    config(nodes[0], "diff", text)

    new = member(start, nodes[0], "n3")
    until(new.ready, "the new node is ready", 60)
    log = new.log()
    assert log.count("config_needs_start") == 1 and log.index("config_needs_start") < log.index("broker_ready")
    wait_until_settled([*nodes, new])
    assert isolates(new)


@pytest.mark.cluster
def test_a_new_node_stays_closed_while_its_file_lacks_the_acl_of_the_others(start, tmp_path, idle):
    (old,) = form(start, tmp_path, idle, text=DENY, shards=(1,))
    new = member(start, old, "new")
    new.expect_log("protection_missing")
    until(lambda: "write `authorization.sources = []`" in obstacle(new), "it says what is missing", 40)
    new.client("device", code=SERVER_UNAVAILABLE)
    assert len(ok(old, "GET", "/cluster")["partitions"]["nodes"]) == 1
    new.text = DENY
    command(new, "config", "reload")
    until(new.ready, "it opens", 60)
    assert denies(new)


@pytest.mark.cluster
def test_the_node_with_the_data_serves_at_once_and_empty_ones_wait_for_it(start, tmp_path):
    holder = start(SHARED_CPUS | {"node.name": "holder"}, text=ACCESS)
    holder.expect_log(PEER_WARNINGS)
    login = {"user": "meter", "password": b"correct horse"}
    users = "/authentication/password_based:built_in_database/users"
    ok(holder, "POST", users, {"user_id": "meter", "password": "correct horse"})
    holder.client("meter", **login, **PERSISTENT).disconnect()
    holder.stop()
    key, seeds = tmp_path / "cluster.key", [f"{HOST}:{free_port()}" for _ in range(3)]
    assert holder.cli("cluster", "keygen", str(key)).returncode == 0
    holder.settings |= {"cluster.key_file": str(key), "cluster.seeds": seeds, "cluster.bind": seeds[0]}

    empty = [
        member(start, holder, f"n{n}", ACCESS, {"cluster.bind": seeds[n], "cluster.join_wait": "1s"}) for n in (1, 2)
    ]
    for node in empty:
        until(lambda node=node: f"no connection to {seeds[0]}" in obstacle(node), "it names the missing seed", 40)
        node.client("meter", code=SERVER_UNAVAILABLE, **login)
        node.stop()

    holder.settings["cluster.join_wait"] = "1h"
    assert connect(holder.start(), "meter", **login).connack.session_present
    start_all(empty)
    assert connect(empty[0], "meter", **login).connack.session_present
