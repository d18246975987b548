"""Backups hold all state, and a damaged store says what it lost."""

import json
import shutil

import pytest

import wire
from bridges import ok, rule
from broker import until
from restores import restore
from test_api import api, run
from test_changes import LIMIT, value
from test_cluster import NODES, connected, form
from test_cluster_access import ACCESS, EVE, agree, ban, known
from test_managed import USERS, add
from test_persistence import again, end
from test_session import kept

pytestmark = [pytest.mark.skein, pytest.mark.storage]
MESSAGES = [b"marker-%04d-" % number for number in range(300)]


def data(broker, code, *arguments):
    """The JSON report of an offline command, which must end with this exit code."""
    ran = broker.cli("data", *arguments, "--json")
    assert ran.returncode == code, ran
    return json.loads(ran.stdout)


@pytest.fixture
def source(start):
    """A broker with a user, a rule, a ban, a configuration change, a session and a retained message."""
    broker = start(ACCESS)
    assert add(broker, "eve", "x").returncode == 0
    run(broker, "acl", "add", "allow user eve publish,subscribe a/#")
    ban(broker, "mallory", "abuse")
    run(broker, "config", "set", LIMIT, "77")
    client = broker.client("device", **EVE, **kept(wire.V5))
    client.subscribe(("a/#", 1))
    client.disconnect()
    assert broker.client("p", **EVE).publish("a/1", "x", 1, retain=True).code == 0
    return broker


def assert_messages(broker):
    device = broker.client("device", **EVE, **kept(wire.V5))
    assert device.connack.session_present and device.payloads(1) == [b"x"]
    reader = broker.client("reader", **EVE)
    reader.subscribe(("a/1", 0))
    assert reader.message().payload == b"x"


@pytest.mark.core
def test_a_checkpoint_holds_all_state(source, start):
    run(source, "data", "checkpoint", "c")
    copy = start(ACCESS | {"node.data_dir": str(source.folder / "data/checkpoints/c")})
    assert len(known(copy)) == 3 and known(copy) == known(source)
    assert value(copy, LIMIT) == (77, "change")
    assert_messages(copy)
    assert "unconfirmed copy" in run(copy, "status")


@pytest.mark.core
def test_an_archive_holds_all_state_and_merges_it(source, start):
    name = json.loads(run(source, "data", "backup", "make", "--json"))["filename"]
    target = start(ACCESS)
    assert add(target, "eve", "other").returncode == 0
    assert add(target, "zoe", "x").returncode == 0
    shutil.copytree(source.folder / "data/archives", target.folder / "data/archives")
    assert api(target, "POST", "/data/import", {"filename": name, "reason": "lost_site"})[0] == 400
    assert "skein data confirm" in restore(target, name, "--include-access")
    assert "unconfirmed copy" in run(target, "status")
    assert known(target) == known(source) | {"user zoe"}
    assert api(target, "GET", USERS)[1]["meta"]["count"] == 2
    assert value(target, LIMIT) == (77, "change")
    assert_messages(target)
    secrets = {(it.folder / "data/secret").read_bytes() for it in (source, target)}
    assert len(secrets) == 1


def rules_after_restore(broker, name, *flags):
    restore(broker, name, *flags)
    return [each["id"] for each in ok(broker, "GET", "/rules")["data"]]


def logged(broker, code):
    """The last line of the log with this code."""
    return [line for line in broker.log().splitlines() if code in line][-1]


def test_a_restore_merges_settings_and_keeps_access_control(broker):
    def deny(topic):
        acl = [{"type": "file", "rules": f"deny all publish {topic}\nallow all"}]
        ok(broker, "PUT", "/configs", {"authorization.sources": acl})

    window = "mqtt.max_inflight"
    broker.expect_log("settings_replaced")
    deny("old")
    rule(broker, 'SELECT * FROM "t"', name="old")
    run(broker, "config", "set", window, "77")
    name = ok(broker, "POST", "/data/export")["filename"]
    deny("new")
    ok(broker, "DELETE", "/rules/old")
    rule(broker, 'SELECT * FROM "t"', name="new")
    run(broker, "config", "set", window, "78")
    # As if the archive were that of another site.
    installation = broker.folder / "data/installation.json"
    installation.write_text(json.dumps(json.loads(installation.read_text()) | {"id": "own"}))
    assert rules_after_restore(broker, name) == ["new", "old"]
    assert json.loads(installation.read_text())["id"] == "own"
    assert value(broker, window) == (77, "change") and window in logged(broker, "settings_replaced")
    assert broker.client("p").publish("new", "x", 1).code == 0x87
    assert "authorization.sources" in logged(broker, "settings_kept")
    history = ok(broker, "GET", "/config/history")
    assert (len(history), history[0]["by"]) == (8, "restore")
    restore(broker, name, "--include-access")
    assert broker.client("p").publish("old", "x", 1).code == 0x87


def test_settings_of_an_archive_that_would_prevent_a_start_are_left_out(broker):
    (broker.folder / "acl").write_text("allow all\n")
    ok(broker, "PUT", "/configs", {"authorization.sources": [{"type": "file", "path": "acl"}]})
    name = ok(broker, "POST", "/data/export")["filename"]
    run(broker, "config", "reset", "authorization.sources", "--yes")
    (broker.folder / "acl").unlink()
    rule(broker, 'SELECT * FROM "t"')
    broker.expect_log("settings_not_restored")
    assert "no setting of the archive returns" in run(broker, "data", "backup", "restore", name, "--dry-run")
    assert rules_after_restore(broker, name) == ["r"]
    assert "acl" in logged(broker, "settings_not_restored")


@pytest.mark.variant
@pytest.mark.cluster
@pytest.mark.parametrize("is_wiped", [False, True])
def test_an_archive_of_a_single_broker_restores_into_a_node(source, start, tmp_path, idle, is_wiped):
    state, archive = known(source), str(tmp_path / "single.skein")
    end(source, False)
    data(source, 0, "export", "--data-dir", "data", "--to", archive)
    nodes = form(start, tmp_path, idle, ACCESS)
    node = nodes[-1]
    end(node, False)
    if is_wiped:
        shutil.rmtree(node.folder / "data/store")
    for other in nodes:
        other.expect_log("(?i)node|connection")
    words = ("import", "--data-dir", "data", "--from", archive, "--reason", "lost-disk")
    assert "users" in data(node, 0, *words)["restored"]
    node.start()
    until(lambda: all(connected(it) == NODES - 1 for it in nodes), "the node is back", 30, 0.1)
    agree(nodes, state)
    # Another node serves it.
    until(lambda: api(nodes[0], "GET", "/mqtt/retainer/message/a%2F1")[0] == 200, "replicated", 30)
    until(lambda: api(nodes[0], "GET", "/clients/device")[0] == 200, "the session is imported", 30)
    assert_messages(nodes[0])


def fill(broker):
    client = broker.client("s", **kept(wire.V5))
    client.subscribe(("a", 1))
    client.disconnect()
    publisher = broker.client("p")
    for message in MESSAGES:
        assert publisher.publish("a", message, 1).code == 0


def assert_queue(broker, messages):
    client = broker.client("s", **kept(wire.V5))
    assert client.payloads(len(messages)) == messages
    client.quiet()


def test_a_damaged_log_is_found_salvaged_and_raises_an_alarm(broker, start):
    fill(broker)
    end(broker, True)
    assert data(broker, 0, "check", "--data-dir", "data")["sound"]
    for log in (broker.folder / "data/store/records").glob("*.log"):
        log.write_bytes(log.read_bytes().replace(MESSAGES[100], MESSAGES[100].upper()))
    rest = MESSAGES[:100] + MESSAGES[101:]
    damage = data(broker, 1, "check", "--data-dir", "data")["damaged_files"][-1]
    assert "writes are lost" in damage
    report = data(broker, 1, "repair", "--data-dir", "data", "--to", "repaired")
    (repaired,) = report["damaged_files"]
    assert repaired.endswith(damage.removeprefix("write-ahead log "))
    assert_queue(start({"node.data_dir": str(broker.folder / "repaired")}), rest)
    broker.expect_log("wal_damaged")
    broker.start()
    assert_queue(broker, rest)
    alarms = ("alarms", "--config", str(broker.config_file()))
    until(lambda: "store_damaged" in broker.cli(*alarms).stdout, "there is an alarm", 30, 0.2)
    assert "writes are lost" in broker.cli(*alarms).stdout


def test_a_damaged_session_is_set_aside_with_its_queue_and_raises_an_alarm(idle):
    broker = idle.start()
    fill(broker)
    victim = broker.client("victim", **kept(wire.V5))
    victim.subscribe(("v", 1))
    victim.disconnect()
    assert broker.client("p").publish("v", "kept", 1).code == 0
    again(broker, False)
    end(broker, False)
    for table in (broker.folder / "data/store/records").glob("*.sst"):
        table.write_bytes(table.read_bytes().replace(b"victim", b"VICTIM"))
    broker.expect_log("record_damaged|records_quarantined|block_damaged|store_damaged|store_mending|store_unreadable")
    broker.start()
    until(lambda: "store_damaged/records" in str(ok(broker, "GET", "/alarms")), "there is an alarm", 30, 0.2)
    end(broker, False)
    report = data(broker, 1, "check", "--data-dir", "data")
    assert report["quarantined"][0]["wrong"] == "damaged: checksum does not match"
    assert [it["family"] for it in report["quarantined"]] == ["sessions", "sessions", "queue"]
    assert report["findings"] == []
    assert "left out: 3 records" in broker.cli("data", "repair", "--data-dir", "data", "--to", "repaired").stdout
    assert data(broker, 0, "check", "--data-dir", "repaired")["records"]["queue"] == len(MESSAGES)
    assert_queue(broker.start(), MESSAGES)


def test_a_missing_table_is_repaired(idle):
    broker = idle.start()
    fill(broker)
    again(broker, False)
    broker.client("p").publish("a", "later", 1)
    end(broker, False)
    for table in (broker.folder / "data/store/records").glob("*.sst"):
        if MESSAGES[100] in table.read_bytes():
            table.unlink()
    data(broker, 1, "check", "--data-dir", "data")
    broker.spawn()
    assert broker.process.wait(20) == 1 and "skein data repair" in broker.log()
    report = data(broker, 1, "repair", "--data-dir", "data", "--to", "repaired")
    assert ".sst" in report["damaged_files"][0]
    broker.settings["node.data_dir"] = "repaired"
    assert_queue(broker.start(), [b"later"])
