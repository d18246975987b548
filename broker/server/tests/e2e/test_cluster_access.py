"""Users, bans and rules of operators, which all nodes of a cluster have alike."""

import itertools
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from broker import until
from replicated import PERSISTENT, connect, start_all, status, suspend
from test_api import api, run
from test_cluster import NODES, connected, form
from test_managed import ADMINISTRATIVE_ACTION, BAD_USER_NAME_OR_PASSWORD, BANNED, USERS, add
from test_rules import NOT_AUTHORIZED, RULES

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
ACCESS = {
    "authentication": [{"backend": "built_in_database"}],
    "authorization.sources": [{"type": "built_in_database"}],
}
EVE = {"user": "eve", "password": b"x"}


@pytest.fixture
def nodes(start, tmp_path, idle):
    """Three nodes with one user, who may do nothing yet."""
    running = form(start, tmp_path, idle, ACCESS)
    assert add(running[0], "eve", "x").returncode == 0
    agree(running, {"user eve"})
    return running


def known(broker):
    """What a node knows of users, bans and rules."""
    users = {f"user {user['user_id']}" for user in api(broker, "GET", USERS)[1]["data"]}
    bans = {f"ban {ban['who']} {ban['reason']}" for ban in api(broker, "GET", "/banned")[1]["data"]}
    return users | bans | set(run(broker, "acl", "list").splitlines())


def agree(nodes, wanted):
    """All nodes come to know this and nothing else, and it stays so."""
    until(lambda: [known(broker) for broker in nodes] == [wanted] * len(nodes), f"all know {wanted}", 30, 0.1)


def ban(broker, who, reason):
    run(broker, "bans", "add", "user", who, "--reason", reason)


def connack(broker, **arguments):
    """What somebody is told who comes in."""
    with broker.dial() as client:
        client.send(wire.connect(client.version, **arguments))
        return client.expect(wire.CONNACK).code


def granted(client, topic):
    return client.subscribe((topic, 1)).codes[0] != NOT_AUTHORIZED


def restart(nodes):
    """All of them end before the first one begins."""
    for broker in nodes:
        assert broker.terminate() == 0
    start_all(nodes)


@pytest.mark.variant
def test_a_user_of_one_node_is_one_of_all(nodes):
    """The password too, and whoever is deleted does not come back with a node that starts again."""
    one, other, third = nodes
    assert add(other, "alice", "old").returncode == 0
    agree(nodes, {"user eve", "user alice"})
    for broker in nodes:
        assert connack(broker, user="alice", password=b"old") == 0
        assert connack(broker, user="alice", password=b"new") == BAD_USER_NAME_OR_PASSWORD
    assert api(third, "PUT", f"{USERS}/alice", {"password": "new"})[0] == 200
    exported = run(third, "users", "export")
    until(lambda: all(run(broker, "users", "export") == exported for broker in nodes), "all have the new password")
    for broker in nodes:
        assert connack(broker, user="alice", password=b"new") == 0
        assert connack(broker, user="alice", password=b"old") == BAD_USER_NAME_OR_PASSWORD
    run(one, "users", "delete", "alice")
    agree(nodes, {"user eve"})
    assert other.terminate() == 0
    other.start()
    assert add(other, "bob", "x").returncode == 0
    agree(nodes, {"user eve", "user bob"})
    for broker in nodes:
        assert connack(broker, user="alice", password=b"new") == BAD_USER_NAME_OR_PASSWORD


@pytest.mark.stable_cluster
def test_who_is_banned_on_one_node_is_gone_from_all(nodes):
    clients = [broker.client(f"c{number}", **EVE) for number, broker in enumerate(nodes)]
    assert add(nodes[0], "bob", "x").returncode == 0
    agree(nodes, {"user eve", "user bob"})
    others = [broker.client(f"o{number}", user="bob", password=b"x") for number, broker in enumerate(nodes)]
    ban(nodes[1], "eve", "loud")
    for broker, client in zip(nodes, clients):
        client.expect_disconnect(ADMINISTRATIVE_ACTION)
        assert connack(broker, **EVE) == BANNED
    for client in others:
        client.quiet()
    run(nodes[2], "bans", "delete", "user", "eve")
    for broker in nodes:
        until(lambda: connack(broker, **EVE) == 0, "the ban is over", pause=0.1)


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_right_that_is_taken_away_ends_on_every_node(nodes):
    names = ["deleted", "demoted", "ended", "imported", "spared"]
    records = [{"user_id": name, "password": "x", "is_superuser": True} for name in names]
    import_users = USERS.replace("/users", "/import_users")
    assert api(nodes[0], "POST", import_users, records)[0] == 200
    agree(nodes, {f"user {name}" for name in [*names, "eve"]})

    def log_in(name):
        login = {"user": name, "password": b"x", **PERSISTENT}
        return [connect(node, f"{name}{index}", **login) for index, node in enumerate(nodes)]

    clients = {name: log_in(name) for name in names}
    assert all(granted(client, "secret") for client in clients["demoted"])
    assert api(nodes[0], "PUT", f"{USERS}/spared", {"password": "new"})[0] == 200
    assert api(nodes[0], "PUT", f"{USERS}/demoted", {"is_superuser": False})[0] == 200
    assert api(nodes[1], "POST", import_users, [{"user_id": "imported", "password": "x"}])[0] == 200
    run(nodes[2], "users", "delete", "deleted")
    run(nodes[2], "users", "delete", "ended", "--disconnect")
    spared = clients.pop("spared")
    for client in itertools.chain(*clients.values()):
        client.expect_disconnect(ADMINISTRATIVE_ACTION)
    spared[0].publish("secret", b"forbidden", qos=1)
    for client in log_in("demoted"):
        assert client.resumed
        client.quiet()
    for index, client in enumerate(spared):
        client.quiet()
        run(nodes[0], "clients", "disconnect", f"spared{index}")
        client.expect_disconnect(ADMINISTRATIVE_ACTION)
    sessions = {row["clientid"] for row in api(nodes[1], "GET", "/clients")[1]["data"]}
    assert sessions == {f"{name}{index}" for name in names if name != "ended" for index in range(NODES)}


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_rules_of_one_node_hold_on_all(nodes):
    """Also for subscriptions that are there."""
    clients = [broker.client(f"c{number}", **EVE) for number, broker in enumerate(nodes)]
    for client in clients:
        assert not granted(client, "home/1")
        assert client.publish("home/1", b"", 1).code == NOT_AUTHORIZED
    run(nodes[0], "acl", "add", "allow user eve publish,subscribe home/#")
    for client in clients:
        until(lambda: granted(client, "home/1"), "the rule holds", pause=0.1)
    run(nodes[1], "acl", "delete", "user", "eve")
    for broker, client in zip(nodes, clients):
        until(lambda: broker.counter("client.revoked") == 1, "the subscription is denied")
        assert client.publish("home/1", b"", 1).code == NOT_AUTHORIZED
    agree(nodes, {"user eve"})


def at_once(nodes, change, count=12):
    """Calls `change(node, number)` concurrently, on each node in turn."""
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(change, itertools.cycle(nodes), range(count)))


def add_rules_at_once(nodes, prefix):
    """Returns the rules, each of which `skein acl add` has confirmed."""
    configs = {node.folder: str(node.config_file()) for node in nodes}

    def add_rule(node, number):
        rule = f"allow user eve publish {prefix}/{number}"
        added = node.cli("acl", "add", rule, "--config", configs[node.folder])
        assert added.returncode == 0, added.stderr
        return rule

    return set(at_once(nodes, add_rule))


def test_concurrent_changes_on_several_nodes_lose_none(nodes):
    rules = add_rules_at_once(nodes, "all")
    agree(nodes, rules | {"user eve"})
    created = at_once(nodes, lambda node, _: api(node, "POST", "/devices", {"ids": ["lamp"]}))
    assert sorted(code for code, _ in created) == [200] + [409] * 11
    (secret,) = [reply["data"][0]["password"].encode() for code, reply in created if code == 200]
    assert [connack(node, client_id="lamp", user="lamp", password=secret) for node in nodes] == [0] * NODES

    # Eleven requests write back the password that they have read.
    def change(node, number):
        return api(node, "PUT", f"{USERS}/eve", {"is_superuser": True} if number else {"password": "new"})[0]

    assert at_once(nodes, change) == [200] * 12
    for node in nodes:
        assert connack(node, user="eve", password=b"new") == 0
        assert api(node, "GET", f"{USERS}/eve")[1]["is_superuser"]


@pytest.mark.variant
def test_changes_go_on_and_lose_none_while_nodes_fail(nodes):
    """The node with the lowest ID grants the locks, so it fails first."""
    first, second, last = sorted(nodes, key=lambda node: status(node)["id"])
    suspend(first)
    rules = add_rules_at_once([second, last], "suspended")
    first.kill()
    rules |= add_rules_at_once([second, last], "down")
    last.expect_log("no_majority")
    second.kill()
    rules |= add_rules_at_once([last], "minority")
    start_all([first, second])
    agree(nodes, rules | {"user eve"})


def test_a_node_that_was_down_learns_what_has_changed(nodes):
    one, other, victim = nodes
    ban(victim, "mallory", "old")
    run(victim, "acl", "add", "allow all subscribe old")
    agree(nodes, {"user eve", "ban mallory old", "allow all subscribe old"})
    victim.kill()
    run(one, "users", "delete", "eve")
    run(one, "bans", "delete", "user", "mallory")
    run(other, "acl", "delete", "all")
    assert add(other, "bob", "x").returncode == 0
    assert add(one, "trudy", "x").returncode == 0
    ban(other, "trudy", "new")
    run(one, "acl", "add", "allow user bob subscribe new")
    wanted = {"user bob", "user trudy", "ban trudy new", "allow user bob subscribe new"}
    agree([one, other], wanted)
    victim.start()
    agree(nodes, wanted)
    until(lambda: granted(victim.client(user="bob", password=b"x"), "new"), "the rule holds", pause=0.1)
    until(lambda: connack(victim, user="trudy", password=b"x") == BANNED, "the ban holds", pause=0.1)
    assert connack(victim, **EVE) == BAD_USER_NAME_OR_PASSWORD


@pytest.mark.variant
def test_a_node_that_stood_still_learns_it_with_its_clients(nodes):
    """Taken for dead and back as the same process."""
    one, _, still = nodes
    assert add(still, "gone", "x").returncode == add(still, "root", "x", "--superuser").returncode == 0
    clients = [still.client(name, user=name, password=b"x") for name in ("eve", "gone", "root")]
    agree(nodes, {"user eve", "user gone", "user root"})
    still.process.send_signal(signal.SIGSTOP)
    until(lambda: connected(one) == NODES - 2, "it is taken for dead", 40)
    ban(one, "eve", "loud")
    run(one, "users", "delete", "gone")
    assert api(one, "PUT", f"{USERS}/root", {"is_superuser": False})[0] == 200
    still.process.send_signal(signal.SIGCONT)
    for client in clients:
        client.expect_disconnect(ADMINISTRATIVE_ACTION, 40)
    agree(nodes, {"user eve", "user root", "ban eve loud"})


@pytest.mark.variant
def test_the_last_change_holds_whoever_made_it(nodes):
    """Nodes that never see each other change the same in turns: neither who tells it first counts, nor who has more to tell."""
    one, *others = nodes
    ban(one, "undone", "at first")
    ban(one, "redone", "at first")
    agree(nodes, {"user eve", "ban undone at first", "ban redone at first"})
    for broker in others:
        broker.kill()
    ban(one, "trudy", "early")
    ban(one, "undone", "early")
    run(one, "bans", "delete", "user", "redone")
    run(one, "acl", "add", "allow all subscribe early")
    one.kill()
    start_all(others)
    ban(others[0], "trudy", "late")
    ban(others[0], "mallory", "early")
    run(others[1], "bans", "delete", "user", "undone")
    ban(others[1], "redone", "late")
    assert api(others[1], "POST", f"{RULES}/all", {"rules": [{"topic": "late", "permission": "allow", "action": "subscribe"}]})[0] == 200
    part = {"user eve", "ban trudy late", "ban redone late", "allow all subscribe late"}
    agree(others, part | {"ban mallory early"})
    for broker in others:
        broker.kill()
    one.start(ready=False)
    assert "ban trudy early" in known(one), "it has not heard of the others yet"
    ban(one, "mallory", "late")
    start_all(others)
    agree(nodes, part | {"ban mallory late"})


@pytest.mark.variant
def test_a_node_that_joins_gets_everything(nodes, start, tmp_path):
    """More than is told at once, and nothing that was removed before."""
    table = tmp_path / "many"
    table.write_text("".join(f"u{number:04}:$plain$x\n" for number in range(2500)))
    assert run(nodes[0], "users", "import", str(table)) == "2500 users\n"
    run(nodes[1], "users", "delete", "eve")
    ban(nodes[1], "u0001", "loud")
    run(nodes[2], "acl", "add", "allow user u2499 subscribe home")
    shared = {name: nodes[0].settings[name] for name in ("cluster.key_file", "cluster.seeds", *ACCESS)}
    port = nodes[0].settings["cluster.bind"].rpartition(":")[2]
    new = start(shared | {"node.name": "new", "cluster.bind": f"127.0.0.{NODES + 1}:{port}"})
    new.expect_log("A node is down")
    until(lambda: api(nodes[1], "GET", f"{USERS}?limit=1")[1]["meta"]["count"] == 2500, "the import is replicated", 30, 0.1)
    exported = run(nodes[1], "users", "export")
    assert len(exported.splitlines()) == 2500
    until(lambda: run(new, "users", "export") == exported, "all users are there", 30, 0.1)
    assert api(new, "GET", f"{USERS}?limit=1")[1]["meta"]["count"] == 2500
    until(lambda: granted(new.client(user="u2499", password=b"x"), "home"), "the rule holds", 30, 0.1)
    until(lambda: connack(new, user="u0001", password=b"x") == BANNED, "the ban holds", pause=0.1)
    assert connack(new, **EVE) == BAD_USER_NAME_OR_PASSWORD
    run(new, "users", "delete", "u0000")
    for broker in nodes:
        until(lambda: api(broker, "GET", f"{USERS}/u0000")[0] == 404, "it tells the others, too", pause=0.1)


@pytest.mark.variant
def test_everything_is_there_after_all_nodes_have_ended(nodes):
    one, other, third = nodes
    assert add(one, "alice", "x").returncode == 0
    ban(other, "trudy", "loud")
    run(third, "acl", "add", "allow all subscribe home/#", "allow user eve publish home/#")
    agree(nodes, {"user eve", "user alice", "ban trudy loud", "allow all subscribe home/#", "allow user eve publish home/#"})
    run(one, "users", "delete", "eve")
    wanted = {"user alice", "ban trudy loud", "allow all subscribe home/#", "allow user eve publish home/#"}
    agree(nodes, wanted)
    restart(nodes)
    for broker in nodes:
        assert known(broker) == wanted
    # What others say does not bring back what was removed.
    ban(third, "mallory", "late")
    agree(nodes, wanted | {"ban mallory late"})


@pytest.mark.variant
def test_a_node_that_is_set_back_learns_again_what_it_has_told(nodes):
    """As a machine of which a copy of yesterday is started: others still have its changes, and hear its next ones."""
    one = nodes[0]
    data, copy = one.folder / "data", one.folder / "copy"
    assert one.terminate() == 0
    shutil.copytree(data, copy)
    one.start()
    for number in range(5):
        ban(one, f"bot-{number}", "since")
    run(one, "users", "delete", "eve")
    bans = {f"ban bot-{number} since" for number in range(5)}
    agree(nodes, bans)
    assert one.terminate() == 0
    shutil.rmtree(data)
    copy.rename(data)
    one.start()
    ban(one, "mallory", "late")
    agree(nodes, bans | {"ban mallory late"})


@pytest.mark.stable_cluster
def test_no_node_accepts_a_cached_password_after_a_change(nodes):
    def codes(password):
        return {connack(node, client_id="c", user="eve", password=password) for node in nodes}

    assert codes(b"x") == {0}
    status, generated = api(nodes[1], "POST", USERS.replace("/users", "/generate_users"), {"user_ids": ["eve", "new"], "replace": True})
    assert status == 200
    agree(nodes, {"user eve", "user new"})
    assert codes(b"x") == {BAD_USER_NAME_OR_PASSWORD}
    assert codes(generated["data"][0]["password"].encode()) == {0}
