"""What an operator sets is what runs: settings without a restart, and overridden values."""

import json

import pytest

from bridges import OPEN_ACCESS, alarms, ok
from broker import HOST, free_port, until
from raw import RawClient
from test_api import run

pytestmark = [pytest.mark.skein, pytest.mark.management]


def change(broker, values, headers=None):
    assert "next start" not in ok(broker, "PUT", "/configs", values, headers)["message"]


def check(broker):
    return broker.cli("config", "check", str(broker.config_file())).stdout


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_a_reload_applies_to_new_connections_and_keeps_the_others(broker):
    old, watcher = broker.client("old"), broker.client("watcher")
    watcher.subscribe("$SYS/brokers/+/uptime")
    broker.settings |= {
        "mqtt.max_qos_allowed": 0,
        "auto_subscribe.topics": [{"topic": "y/${clientid}"}],
        "rewrite": [{"source_topic": "x/#", "re": "^x/(.+)$", "dest_topic": "y/$1"}],
        "sys_topics.sys_heartbeat_interval": "1s",
    }
    kept = "applies only to new connections: auto_subscribe.topics, mqtt.max_qos_allowed, rewrite"
    assert run(broker, "config", "reload") == f"configuration accepted, listeners unchanged; {kept}\n"
    assert run(broker, "config", "get", "mqtt.max_qos_allowed") == "0\n"
    assert "rewrite[0].action = all" in run(broker, "config", "get", "rewrite")
    assert broker.cli("config", "get", "mqtt.max", "--config", str(broker.config_file())).returncode == 1
    for number in range(6):
        new = broker.client(f"new{number}")
        assert new.connack.get("maximum_qos") == 0
        # CONNACK does not wait for the automatic subscription. This SUBACK follows it through all shards.
        new.subscribe("+/barrier")
        new.publish(f"x/new{number}", "m")
        assert new.message().topic == f"y/new{number}"
    assert watcher.message().topic == watcher.message().topic
    old.publish("y/new5", "old", 1)
    assert new.message().payload == b"old"


def test_a_new_collector_is_said_not_to_get_the_logs(start):
    broker = start({"opentelemetry.logs.enable": True, "opentelemetry.endpoint": f"http://{HOST}:{free_port()}"})
    broker.expect_log("monitoring_down")
    said = run(broker, "config", "set", "opentelemetry.endpoint", f"http://{HOST}:{free_port()}")
    assert "logs go to the former collector" in said


def test_a_field_of_a_connector_is_read_as_it_is_set(broker):
    change(broker, {"connectors.http.a": {"url": f"http://{HOST}:{free_port()}", "enable": False}})
    for field, value, shown in ("pool_size", "3", "3"), ("headers.authorization", "secret", "******"):
        run(broker, "config", "set", f"connectors.http.a.{field}", value)
        assert run(broker, "config", "get", f"connectors.http.a.{field}") == f"{shown}\n"


def test_zones_are_added_changed_and_deleted_while_they_have_clients(broker):
    ports = {name: free_port() for name in "za"}

    def connect(zone, name, code=0):
        client = RawClient((HOST, ports[zone]))
        broker.clients.append(client)
        client.connect(name, code)
        return client

    # The second zone sorts before the first.
    for qos, (name, port) in enumerate(ports.items()):
        zone = {"mqtt": {"max_qos_allowed": qos}, "limits": {"max_connections": 1}}
        change(broker, {f"zones.{name}": zone, f"listeners.tcp.{name}": {"bind": f"{HOST}:{port}", "zone": name}})
        assert connect(name, name).connack.get("maximum_qos") == qos
    connect("z", "refused", 0x97)
    change(broker, {"zones.z.limits.max_connections": 2})
    stays = connect("z", "second")
    assert stays.connack.get("maximum_qos") == 0
    connect("z", "refused", 0x97)
    change(broker, {"zones.z": None, "listeners.tcp.z.zone": ""})
    assert connect("z", "free").connack.get("maximum_qos") is None
    connect("a", "refused", 0x97)
    stays.quiet()
    assert "tcp:a" in run(broker, "config", "set", "zones.a.durability", "memory")


def test_the_log_changes_its_outputs_and_its_format(broker):
    file = broker.folder / "data/log/skein.log"
    change(broker, {"log.console.enable": False})
    change(broker, {"log.file.enable": True, "log.format": "json"})
    until(lambda: "config_read" in file.read_text(), "the file has records")
    assert json.loads(file.read_text().splitlines()[0])["code"]
    assert "config_read" not in broker.log()
    change(broker, {"log": None})
    assert "config_read" in broker.log()
    assert file.read_text().count("config_read") == 1


def test_an_overridden_acl_is_named_everywhere_until_it_is_reset(broker):
    broker.expect_log("config_overridden")
    change(broker, {"authorization.sources": []})
    (broker.folder / "acl").write_text("deny all publish,subscribe secret/#\n")
    broker.settings["authorization.sources"] = [{"type": "file", "path": str(broker.folder / "acl")}]
    advice = "skein config reset authorization.sources"
    diff = broker.cli("config", "diff", "--config", broker.config_file())
    assert diff.returncode == 1
    for said in check(broker), diff.stdout, run(broker, "config", "reload"):
        assert advice in said
    assert broker.terminate() == 0
    broker.start()
    assert broker.log().count('config_overridden"') >= 2
    change(broker, {"alarms.memory": 1})
    # A request for the current rates makes the broker sample each second.
    ok(broker, "GET", "/monitor_current")
    expected = {"access_config_overridden", "high_system_memory_usage"}
    until(lambda: expected <= set(alarms(broker)), "the alarms are raised", 60, 0.1)
    run(broker, *advice.split()[1:])
    assert ok(broker, "GET", "/config/overrides") == []
    assert broker.client("c").subscribe("secret/#").codes == [0x87]
    assert advice in run(broker, "config", "set", "authorization.sources", "[]", "--yes")
    assert "changes alarms.memory, authorization.sources" in run(broker, "config", "rollback", "0", "--dry-run")


def test_additions_leave_the_access_control_of_the_file_in_force(start):
    broker = start(
        {"authentication": [{"backend": "built_in_database"}], "authorization.sources": [{"type": "built_in_database"}]}
    )

    def alarming():
        return {it["key"]: it["access_control"] for it in ok(broker, "GET", "/config/overrides")}

    ok(
        broker,
        "POST",
        "/authentication",
        {"mechanism": "jwt", "secret": "0123456789abcdef" * 2, "verify_claims": {"aud": "mqtt"}},
    )
    (broker.folder / "acl").write_text("deny all publish secret\n")
    change(broker, {"authorization.sources": [{"type": "built_in_database"}, {"type": "file", "path": "acl"}]})
    assert alarming() == {"authentication": False, "authorization.sources": False}
    said = run(broker, "config", "reload")
    assert "has more entries" in said and "config reset" not in said
    broker.expect_log("config_overridden")
    ok(broker, "PUT", "/authentication/password_based:built_in_database", {"enable": False})
    assert alarming() == {"authentication": True, "authorization.sources": False}
    # A source in front of the file's can allow what that denies.
    for enable in False, True:
        first = {"type": "file", "path": "acl", "enable": enable}
        change(broker, {"authorization.sources": [first, {"type": "built_in_database"}]}, OPEN_ACCESS)
        assert alarming()["authorization.sources"] == enable


def test_an_entry_that_is_deleted_from_the_file_but_still_in_force_raises_the_alarm(start):
    database, source = {"backend": "built_in_database"}, {"type": "built_in_database"}
    token = {"mechanism": "jwt", "secret": "0123456789abcdef" * 2, "verify_claims": {"aud": "mqtt"}}
    acl = {"type": "file", "path": "acl"}
    broker = start({"authentication": [database], "authorization.sources": [source]})
    broker.expect_log("config_overridden")
    (broker.folder / "acl").write_text("deny all publish secret\n")
    history = broker.folder / "data/access-history.json"

    def alarming(restart=False):
        if restart:
            assert broker.terminate() == 0
            broker.start()
        run(broker, "config", "reload")
        return [it["access_control"] for it in ok(broker, "GET", "/config/overrides")]

    change(broker, {"authentication": [database, token], "authorization.sources": [source, acl]})
    assert alarming(restart=True) == [False, False]
    # The stored format, which later versions must read.
    sample = '{"authentication":{"built_in_database":1},"authorization.sources":{"built_in_database":1}}'
    assert history.read_text() == sample
    broker.settings["authentication"] = []
    assert alarming() == [True, False]
    broker.settings["authorization.sources"] = [source | {"enable": False}]
    assert alarming(restart=True) == [True, True]
    assert "not all values are in force" in check(broker)
    ok(broker, "GET", "/monitor_current")
    until(lambda: "access_config_overridden" in alarms(broker), "the alarm is raised", 60, 0.1)
    change(broker, {"authentication": [token], "authorization.sources": [acl]}, OPEN_ACCESS)
    assert alarming() == [False, False]
    # Version 0.4.0 kept no history.
    history.unlink()
    assert alarming(restart=True) == [True, True]


@pytest.mark.config({"mqtt.max_inflight": 7})
def test_a_change_back_to_the_file_removes_the_override(broker):
    ok(broker, "POST", "/authorization/sources", {"type": "built_in_database", "enable": False})
    ok(broker, "DELETE", "/authorization/sources/built_in_database", None, OPEN_ACCESS)
    for window in 8, 7:
        change(broker, {"mqtt.max_inflight": window})
    assert json.loads((broker.folder / "data/changes.json").read_text()) == {}


@pytest.mark.config({"flapping_detect.ban_time": 3600})
def test_a_duration_without_a_unit_gets_a_warning(broker):
    broker.expect_log("config_warning")
    for said in broker.log(), check(broker), run(broker, "config", "set", "mqtt.idle_timeout", "3600"):
        assert "3600 means 3s600ms" in said
