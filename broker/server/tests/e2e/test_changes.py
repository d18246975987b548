"""Changes of the configuration while the broker runs: at once, after a restart, or not at all."""

import json
import signal

import pytest

import transports
from bridges import ok
from broker import HOST, Broker, free_port, until
from raw import Closed, RawClient
from test_api import api, run
from commands import LIMIT, value

pytestmark = [pytest.mark.skein, pytest.mark.management]


@pytest.mark.core
@pytest.mark.config({LIMIT: 100})
def test_a_limit_changes_at_once_and_stays(broker):
    broker.expect_log("config_overridden")
    assert value(broker, LIMIT) == (100, "file")
    inside = broker.client("inside")
    assert "tcp:default" in run(broker, "config", "set", LIMIT, "1")
    assert value(broker, LIMIT) == (1, "change")
    with pytest.raises((Closed, OSError)):
        broker.client("outside").quiet()
    inside.quiet()
    assert broker.terminate() == 0
    broker.start()
    assert value(broker, LIMIT) == (1, "change")
    shown = json.loads(broker.cli("config", "show", "--json", "--config", str(broker.config_file())).stdout)
    origin = next(row["origin"] for row in shown if row["key"] == LIMIT)
    assert origin["kind"] == "change" and origin["by"] == "local"
    run(broker, "config", "reset", LIMIT)
    assert value(broker, LIMIT) == (100, "file")
    first, second = broker.client("first"), broker.client("second")
    first.quiet()
    second.quiet()
    until(lambda: "/api/v5/configs" in run(broker, "audit"), "the audit entry is written")


def test_what_can_not_be_changes_nothing(start):
    broker = start(environment={"SKEIN__MQTT__MAX_INFLIGHT": "9"})
    broker.expect_log("can't be applied")
    for changes, why in [
        ({LIMIT: 7, "mqtt.max_receive": 0}, "max_receive"),
        ({LIMIT: 7, "mqtt.max_paket_size": 1}, "max_packet_size"),
        ({"mqtt.max_inflight": 7}, "SKEIN__MQTT__MAX_INFLIGHT"),
        ({"node.data_dir": "elsewhere"}, "node.data_dir"),
        ({LIMIT: None}, "has no run-time change to reset"),
        # It is taken by the broker itself, which shows only when it is tried.
        ({LIMIT: 7, "listeners.tcp.other.bind": f"127.0.0.2:{broker.port}", "listeners.tcp.third.bind": "192.0.2.1:1883"}, "192.0.2.1"),
    ]:
        code, said = api(broker, "PUT", "/configs", changes)
        assert code == 409 and said["code"] == "UPDATE_FAILED" and why in said["message"], said
        assert value(broker, LIMIT)[1] == "default"
    changes = broker.folder / "data" / "changes.json"
    assert not changes.exists() or json.loads(changes.read_text()) == {}
    broker.client("c").quiet()


def test_changes_of_a_large_configuration_are_appended_and_survive_a_crash(broker: Broker) -> None:
    changes, sql = broker.folder / "data/changes.json", 'SELECT * FROM "t"'
    ok(broker, "PUT", "/configs", {f"rule_engine.rules.r{it}": {"sql": sql} for it in range(100)})

    def append(name: str) -> None:
        before = changes.read_bytes()
        ok(broker, "POST", "/rules", {"id": name, "sql": sql})
        after = changes.read_bytes()
        assert after.startswith(before) and len(after) - len(before) < 1000

    def stored() -> set[str]:
        return {key.removeprefix("rule_engine.rules.") for key in json.loads(changes.read_text())}

    append("crashed")
    ok(broker, "DELETE", "/rules/r0")
    broker.terminate(signal.SIGKILL)
    with changes.open("ab") as file:
        file.write('{"rule_engine.rules.torn":{"at":"é'.encode()[:-1])
    broker.start()
    expected = {f"r{it}" for it in range(1, 100)} | {"crashed"}
    assert stored() == expected
    ok(broker, "GET", "/rules/crashed")
    append("stopped")
    assert broker.terminate() == 0
    broker.start()
    assert stored() == expected | {"stopped"}


def test_a_change_leaves_alone_what_is_being_written(broker):
    broker.settings[LIMIT] = 7
    said = run(broker, "config", "set", "log.level", "debug")
    assert f"need a reload: {LIMIT}" in said and "configuration accepted, listeners unchanged" in said, said
    assert value(broker, LIMIT) == ("infinity", "default")
    broker.settings["mqtt.max_paket_size"] = "1MB"
    broker.config_file()
    code, said = api(broker, "PUT", "/configs", {"log.level": "info"})
    assert code == 200 and "max_paket_size" in said["message"], said
    del broker.settings["mqtt.max_paket_size"]
    broker.config_file()
    assert "tcp:default" in broker.ask("PUT", "/config/reload", "", timeout=30)
    assert value(broker, LIMIT) == (7, "file")


def test_some_wait_for_the_next_start(broker):
    key, large = "api.max_request_size", {"topic": "t", "payload": "x" * 2000}
    assert f"next start: {key}" in run(broker, "config", "set", key, "1KB")
    assert value(broker, key) == ("4MB", "default")
    assert api(broker, "POST", "/publish", large)[0] < 300
    assert broker.terminate() == 0
    broker.start()
    assert api(broker, "POST", "/publish", large)[0] == 413


def test_the_log_level_stays(broker):
    run(broker, "config", "set", "log.level", "debug")
    until(lambda: "DEBUG" in (broker.client("c"), broker.log())[1], "more is logged")
    assert run(broker, "log") == "debug\n"
    run(broker, "log", "trace")
    run(broker, "config", "set", "log.level", "debug")
    assert run(broker, "log") == "debug\n"


def test_what_would_keep_the_broker_from_starting_is_refused(broker):
    broker.expect_log("can't be applied")
    for more in [[], ["--dry-run"]]:
        refused = broker.cli("config", "set", "node.cpus", "4095", *more, "--config", str(broker.config_file()))
        assert refused.returncode == 1 and "`node.cpus` includes CPU 4095" in refused.stderr, refused


def test_commands_find_the_broker_before_and_after_it_moves(broker):
    broker.expect_log("config_overridden.*api.bind")
    former, broker.api_port = broker.api_port, free_port()
    run(broker, "config", "set", "api.bind", f"{HOST}:{broker.api_port}")
    assert f":{former}" in (broker.folder / "data" / "api.address").read_text()
    run(broker, "status")
    assert broker.terminate() == 0
    broker.start()
    run(broker, "config", "reset", "api.bind")


def test_a_change_is_tried_out(broker):
    said = run(broker, "config", "set", LIMIT, "7", "--dry-run")
    assert "dry run, nothing is applied" in said and "tcp:default" in said
    assert value(broker, LIMIT) == ("infinity", "default")
    refused = broker.cli("config", "set", "mqtt.max_receive", "0", "--dry-run", "--config", str(broker.config_file()))
    assert refused.returncode == 1 and "max_receive" in refused.stderr


def test_what_a_reload_would_change_is_told(broker):
    def diff():
        ran = broker.cli("config", "diff", "--config", str(broker.config_file()))
        return ran.returncode, ran.stdout

    assert diff() == (0, "")
    broker.settings[LIMIT] = 7
    code, said = diff()
    lines = said.splitlines()
    assert code == 1 and len(lines) == 2, said
    assert lines[0] == f'- {LIMIT} = "infinity"  # default' and lines[1].startswith(f"+ {LIMIT} = 7  # ")
    broker.ask("PUT", "/config/reload", "", timeout=30)
    assert diff() == (0, "")


def test_listeners_are_added_closed_and_opened(broker):
    port = free_port()
    assert api(broker, "PUT", "/listeners/tcp:more", {"bind": f"{HOST}:{port}", "max_connections": 5})[0] == 200

    def connect():
        client = RawClient((HOST, port))
        client.connect("c")
        client.close()

    connect()
    assert "tcp:more" in run(broker, "listeners", "stop", "tcp:more")
    with pytest.raises(OSError):
        connect()
    assert any(line.startswith("tcp:more") and line.endswith("closed") for line in run(broker, "listeners").splitlines())
    found = api(broker, "GET", "/listeners/tcp:more")[1]
    assert (found["enable"], found["status"]["running"], found["bind"]) == (False, False, f"{HOST}:{port}")
    run(broker, "listeners", "start", "tcp:more")
    connect()
    run(broker, "listeners", "restart", "tcp:more")
    connect()
    assert api(broker, "POST", "/listeners/tcp:none/start")[0] == 404


def test_a_listener_that_is_opened_again_follows_its_file(broker):
    enabled = "listeners.tcp.default.enable"
    before = value(broker, enabled)
    run(broker, "listeners", "restart", "tcp:default")
    assert value(broker, enabled) == before and before[1] != "change"
    broker.client("c").quiet()
    run(broker, "listeners", "stop", "tcp:default")
    run(broker, "listeners", "restart", "tcp:default")
    assert value(broker, enabled) == (True, "change")
    broker.client("c").quiet()


def test_the_api_can_be_opened_on_its_own_port_but_not_on_a_busy_one(broker):
    for port, status in [(broker.api_port, 200), (broker.port, 409)]:
        change = {"api.bind": f"0.0.0.0:{port}", "api.ssl_options.certfile": ""}
        assert api(broker, "PUT", "/configs?dry_run=true", change)[0] == status
    broker.expect_log("config_refused")
    status, problem = api(broker, "PUT", "/configs", {"api.bind": f"0.0.0.0:{broker.api_port}"})
    assert status == 409 and "without HTTPS" in problem["message"]


def test_the_environment_can_move_a_listener_that_was_added_at_run_time(broker):
    files, port = transports.certificates(), free_port()
    tls = {"certfile": str(files / "server.pem"), "keyfile": str(files / "server.key")}
    listener = {"bind": f"{HOST}:{free_port()}", "ssl_options": tls}
    run(broker, "config", "set", "listeners.ssl.added", json.dumps(listener))
    assert broker.terminate() == 0
    broker.environment = {"SKEIN__LISTENERS__SSL__ADDED__BIND": f"{HOST}:{port}"}
    broker.start()
    with RawClient((HOST, port), kind="ssl") as device:
        device.connect("device")
