"""SQL rules with real clients, through the API, the command line and the configuration file."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from bridges import action, await_metrics, await_status, call, connector, ok, republish, rule, source
from broker import HOST, binary, free_port, until
from test_api import run
from test_cluster import form, reach

pytestmark = [pytest.mark.skein, pytest.mark.integration]

GUIDE = Path(__file__).parents[3] / "docs/guide/rules.md"
HOT = 'SELECT payload.temp AS t, clientid FROM "sensors/+" WHERE payload.temp > 40'


def block(language: str) -> str:
    """The guide's first code block in `language`."""
    return re.search(rf"```{language}\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]


def subscriber(broker, topic_filter="out/#", name="subscriber", **arguments):
    client = broker.client(name, **arguments)
    client.subscribe((topic_filter, 1))
    return client


def output(client) -> dict:
    return json.loads(client.message().payload)


def test_the_guides_first_rule_works_when_pasted(broker):
    aliases = f"""
        skein() {{ {binary()} "$@" --config {broker.config_file()}; }}
        mosquitto_sub() {{ command mosquitto_sub -h {HOST} -p {broker.port} -W 15 "$@"; }}
        mosquitto_pub() {{ command mosquitto_pub -h {HOST} -p {broker.port} "$@"; }}
        sleep() {{ until skein subscriptions list | grep -q alerts; do command sleep 0.05; done; }}
    """
    script = aliases + block("sh")
    ran = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=40, check=False)
    assert (ran.stdout, ran.stderr) == (block("text"), "")


@pytest.mark.config({"node.shards": 2})
def test_messages_that_only_actions_take_are_counted_once_and_stay_in_dropped(broker):
    connector(broker, "http", {"url": f"http://{HOST}:{free_port()}"})
    action(broker, "http", {})
    rule(broker, HOT, "http:a")
    rule(broker, HOT, "http:a", name="second")
    client = subscriber(broker, "sensors/heard")
    publisher = broker.client("p")
    for qos in (0, 1, 2):
        for topic, temp in [("sensors/1", 50), ("sensors/1", 20), ("sensors/heard", 50)]:
            publisher.publish(topic, json.dumps({"temp": temp}), qos)
        client.message()
    ok(broker, "POST", "/publish", {"topic": "sensors/1", "payload": '{"temp": 50}'})

    def history():
        steps = ok(broker, "GET", "/monitor")
        return [sum(step[name] for step in steps) for name in ("dropped", "consumed_by_rules")]

    until(lambda: ok(broker, "GET", "/monitor_current") and history() == [7, 4], "the history", 60, pause=0.2)
    row = next(row for row in ok(broker, "GET", "/drops")["data"] if row["reason"] == "no_subscribers")
    assert (row["count"], row["consumed_by_rules"]) == (7, 4)
    assert broker.metrics()["mqtt_messages_consumed_by_rules_total"] == 4


def test_the_guides_rule_works_from_the_configuration_file(start, version):
    broker = start(text=block("hocon"))
    alerts = subscriber(broker, "alerts/#")
    sensor = broker.client("s1", version)
    sensor.publish("sensors/a", '{"temp": 40}', 1)
    sensor.publish("sensors/a", '{"temp": 41}', 2)
    message = alerts.message()
    assert (message.topic, json.loads(message.payload)) == ("alerts/s1", {"clientid": "s1", "t": 41})
    alerts.quiet()


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_a_change_holds_for_the_next_message(broker):
    out, sensors = subscriber(broker), [broker.client(f"s{number}") for number in range(4)]

    def outputs(count=0):
        for sensor in sensors:
            sensor.publish("t", "{}", 1)
        # The marker could overtake the outputs of another shard.
        first = out.payloads(count)
        ok(broker, "POST", "/publish", {"topic": "out/end", "payload": "end", "qos": 1})
        return first + list(iter(lambda: out.message().payload, b"end"))

    assert outputs() == []
    created = rule(broker, 'SELECT 1 AS n FROM "t"', republish("out/1", payload="${n}"))
    assert (created["from"], created["enable"], created["warnings"]) == (["t"], True, [])
    assert outputs(4) == [b"1"] * 4
    ok(broker, "PUT", "/rules/r", created | {"sql": 'SELECT 2 AS n FROM "t"'})
    assert outputs(4) == [b"2"] * 4
    ok(broker, "PUT", "/rules/r", {"enable": False})
    assert outputs() == []
    assert ok(broker, "GET", "/rules/r/metrics")["metrics"]["passed"] == 8
    assert ok(broker, "GET", "/rules?enable=true")["data"] == []
    assert [each["id"] for each in ok(broker, "GET", "/rules?match_from=t")["data"]] == ["r"]
    ok(broker, "DELETE", "/rules/r")
    assert call(broker, "GET", "/rules/r")[0] == 404


@pytest.mark.core_case("2")
@pytest.mark.parametrize("qos", [1, 2])
def test_a_rule_and_its_acknowledged_outputs_outlast_a_crash(broker, qos):
    rule(broker, HOT, republish("out/${clientid}", payload="${t}"))
    stored = {"clean": False, "props": {"session_expiry": 300}}
    subscriber(broker, **stored).disconnect()
    broker.client("s1").publish("sensors/a", '{"temp": 41}', qos)
    broker.kill()
    broker.start()
    broker.client("s1").publish("sensors/a", '{"temp": 42}', qos)
    assert broker.client("subscriber", **stored).payloads(2) == [b"41", b"42"]


def test_bad_input_fails_the_rule_and_not_the_message(broker):
    rule(broker, HOT, republish("out/1", payload="${t}"))
    everything, sensor = subscriber(broker, "#"), broker.client("s1")
    bad = [b"not JSON", b"[" * 100, b'{"temp": "warm"}', b"\xff\x00"]
    for payload in [*bad, b'{"temp": 1}', b'{"temp": 50}']:
        assert sensor.publish("sensors/a", payload, 1).code == 0
        assert everything.message().payload == payload
    assert everything.message().payload == b"50"
    expected = {"matched": 6, "passed": 1, "failed": 5, "failed.exception": 4, "failed.no_result": 1}
    await_metrics(broker, "/rules/r", expected | {"actions.total": 1, "actions.success": 1})
    until(lambda: len(ok(broker, "GET", "/rules/r/errors")) == 4, "the errors are reported")
    oldest = ok(broker, "GET", "/rules/r/errors")[-1]
    assert (oldest["error"], json.loads(oldest["input"])["payload"]) == ("invalid JSON at byte 0", "not JSON")
    assert "invalid JSON at byte 0" in run(broker, "rule-engine", "show", "r")

    ok(broker, "PUT", "/rules/r/metrics/reset")
    assert ok(broker, "GET", "/rules/r/metrics")["metrics"]["matched"] == 0
    assert ok(broker, "GET", "/rules/r/errors") == []
    metrics = broker.metrics()
    assert metrics['skein_rule_inputs_total{rule="r",result="exception"}'] == 4
    assert metrics['skein_rule_actions_total{rule="r",result="success"}'] == 1


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ({"sql": 'SELECT a,\n FROM "t"'}, "line 2, column 2"),
        ({"sql": 'SELECT uper(topic) FROM "t"'}, "`upper`"),
        ({"sql": 'SELECT * FROM "$bridges/mqtt:none"'}, "mqtt:none"),
        ({"sql": HOT, "actions": ["http:none"]}, "http:none"),
        ({"sql": HOT, "actions": [{"function": "print"}]}, "unknown function `print`"),
        ({"sql": HOT, "actions": [{"function": "republish", "args": {}}]}, "topic"),
        ({"sql": HOT, "id": "a.b"}, "a.b"),
        ({}, "sql"),
    ],
)
def test_an_invalid_rule_is_refused_with_its_cause(broker, body, cause):
    broker.expect_log("config_refused")
    status, answer = call(broker, "POST", "/rules", {"id": "r"} | body)
    assert (status, answer["code"]) == (400, "BAD_REQUEST")
    assert cause in answer["message"]
    assert ok(broker, "GET", "/rules")["data"] == []


@pytest.mark.core
def test_statements_are_tested_on_samples(broker):
    def tested(sql, **context):
        return call(broker, "POST", "/rule_test", {"sql": sql, "context": context})

    sample = {"event_type": "message_publish", "topic": "sensors/a", "clientid": "c"}
    assert tested(HOT, **sample, payload='{"temp": 41}') == (200, {"t": 41, "clientid": "c"})
    assert tested(HOT, **sample, payload='{"temp": 4}')[1]["code"] == "NOT_MATCH"
    assert tested(HOT, **sample | {"topic": "other"}, payload='{"temp": 41}')[0] == 412
    assert tested(HOT, **sample, payload="x")[0] == 400
    each = 'FOREACH payload.l DO item AS n FROM "#"'
    assert tested(each, **sample, payload='{"l": [1, 2]}') == (200, [{"n": 1}, {"n": 2}])
    none = 'FOREACH payload INCASE item > 2 FROM "#"'
    assert tested(none, **sample, payload="[1, 2]")[1]["code"] == "NOT_MATCH"
    events = ok(broker, "GET", "/rule_events")
    assert len(events) > 14
    for event in events:
        status, answer = tested(event["sql_example"], **event["test_columns"] | {"event_type": event["event_type"]})
        assert status == 200, (event, answer)
    assert "/api/v5/rule_test" not in [entry["http_request"] for entry in ok(broker, "GET", "/audit")["data"]]


@pytest.mark.config({"authorization.sources": [{"type": "built_in_database"}], "authorization.no_match": "allow"})
def test_the_command_line_manages_rules(broker):
    command, expected = block("console").splitlines()
    script = f"{binary()} {command.removeprefix('$ skein ')} --config {broker.config_file()}"
    assert subprocess.check_output(["bash", "-c", script], text=True) == expected + "\n"
    added = run(broker, "rule-engine", "add", "r", 'SELECT clientd, topic FROM "t"', "--console")
    assert "warning" in added and "clientid" in added
    assert run(broker, "rule-engine", "list").splitlines()[1].split() == ["r", "yes", "t", "console"]
    broker.client("c").publish("t", "x")
    until(lambda: re.search(r'rule_output.*"topic":"t"', broker.log()), "the output is logged")
    run(broker, "rule-engine", "delete", "r")
    assert len(run(broker, "rule-engine", "list").splitlines()) == 1


def test_the_events_of_a_client_come_in_order(broker):
    out = subscriber(broker)
    sql = """SELECT event, reason FROM "$events/client/+", "$events/session_subscribed", "$events/message/+"
             WHERE clientid = 'device'"""
    rule(broker, sql, republish("out/events", payload=""))
    device = subscriber(broker, "own", "device")
    device.publish("nobody", "x", 1)
    ok(broker, "POST", "/publish", {"topic": "own", "payload": "x", "qos": 1})
    device.message()
    device.quiet()
    device.disconnect()
    assert [output(out) for _ in range(8)] == [
        {"event": "client.connected"},
        {"event": "client.connack"},
        {"event": "session.subscribed"},
        {"event": "message.dropped", "reason": "no_subscribers"},
        {"event": "message.delivered"},
        {"event": "message.acked"},
        {"event": "client.ping"},
        {"event": "client.disconnected", "reason": "normal"},
    ]


def test_alarms_are_events(broker):
    out = subscriber(broker)
    sql = """SELECT event, name FROM "$events/sys/+" WHERE name = 'connector:http:c'"""
    rule(broker, sql, republish("out/alarms", payload="${event}"))
    broker.expect_log("bridge_down")
    ok(broker, "PUT", "/configs", {"connectors.http.c": {"url": f"http://{HOST}:{free_port()}"}})
    assert out.message(30).payload == b"alarm.activated"


def test_a_cycle_of_rules_ends_and_is_counted(broker):
    rule(broker, 'SELECT * FROM "out/a"', republish("out/b"), name="a")
    rule(broker, 'SELECT * FROM "out/b"', republish("out/a"), name="b")
    out = subscriber(broker)
    broker.client("c").publish("out/a", "x", 1)
    assert out.payloads(17) == [b"x"] * 17
    out.quiet()
    await_metrics(broker, "/rules/a", {"actions.success": 8, "actions.discarded": 1})


@pytest.mark.parametrize("calls_jq", [True, False])
def test_a_disabled_jq_rule_keeps_its_backlog_also_through_a_restart(broker, calls_jq):
    broker.expect_log("buffer")
    connector(broker, "http", {"url": f"http://{HOST}:{free_port()}"})
    action(broker, "http", {}, options={"max_buffer_bytes": "1KB"})
    sql = """SELECT first(jq('.n', payload)) AS n, payload FROM "t" """
    rule(broker, 'SELECT payload FROM "out/n"', "http:a", name="stuck")
    rule(broker, sql, republish("out/n", payload="${n}"))
    device = broker.client("c")
    device.publish("out/n", "x" * 2000, 1)
    status, refusal = call(broker, "POST", "/publish", {"topic": "out/n", "payload": "x", "qos": 1})
    assert status == 503 and "the buffer of `http:a` is full" in refusal["message"]
    # The worker waits for that buffer too, so these stay in the rule's backlog.
    for number in range(20):
        assert device.publish("t", json.dumps({"n": number}), 1).code < 0x80
    ok(broker, "PUT", "/rules/r", {"enable": False})
    ok(broker, "DELETE", "/rules/stuck")
    if not calls_jq:
        ok(broker, "PUT", "/rules/r", {"sql": 'SELECT payload.n AS n FROM "t"'})
    broker.kill()
    broker.start()
    out = subscriber(broker)
    out.quiet()
    ok(broker, "PUT", "/rules/r", {"enable": True})
    assert out.payloads(20) == [b"%d" % number for number in range(20)]


def test_a_jq_output_does_not_wait_for_all_slow_inputs_behind_it(broker):
    sql = """SELECT first(jq('reduce range(.n) as $i (0; . + 1)', payload, 1000)) AS n FROM "t" """
    rule(broker, sql, republish("out/n", payload="${n}"))
    out, device = subscriber(broker), broker.client("c")
    for count in [10**12, 1, *[10**12] * 10]:
        device.publish("t", json.dumps({"n": count}), 1)
    assert out.message(30).payload == b"1"
    assert ok(broker, "GET", "/rules/r/metrics")["metrics"]["failed.exception"] < 11


def test_a_source_pauses_while_no_enabled_rule_reads_it(start):
    origin, broker = start(), start()
    connector(broker, "mqtt", {"server": f"{HOST}:{origin.port}"})
    source(broker, "mqtt", {"topic": "t"})
    await_status(broker, "/sources/mqtt:s")
    out, device = subscriber(broker), origin.client("c")
    device.publish("t", "before", 1)
    await_status(broker, "/sources/mqtt:s", "disconnected", "no enabled rule")
    rule(broker, 'SELECT * FROM "$bridges/mqtt:s"', republish("out/1"))
    assert out.message().payload == b"before"
    ok(broker, "PUT", "/rules/r", {"enable": False})
    device.publish("t", "meanwhile", 1)
    await_status(broker, "/sources/mqtt:s", "disconnected", "no enabled rule")
    ok(broker, "PUT", "/rules/r", {"enable": True})
    assert out.message().payload == b"meanwhile"
    await_status(broker, "/sources/mqtt:s")


def test_the_warnings_of_a_rule_in_the_configuration_are_logged(broker):
    broker.expect_log("rule_warning")
    ok(broker, "PUT", "/configs", {"rule_engine.rules.r": {"sql": 'SELECT * FROM "t" WHERE clientid = "c1"'}})
    until(lambda: re.search(r"rule_warning.*single quotes", broker.log()), "the warning is logged")


def test_a_dry_run_shows_where_two_statements_differ(broker):
    rule(broker, HOT, republish("out/1", payload="${t}"))
    out, sensor, rounds = subscriber(broker), broker.client("s1"), 0
    with ThreadPoolExecutor() as pool:
        body = {"sql": HOT.replace("> 40", "> 30"), "seconds": 3}
        dry_run = pool.submit(ok, broker, "POST", "/rules/r/dry_run", body)
        while not dry_run.done():
            for temperature in (20, 35, 50):
                sensor.publish("sensors/a", json.dumps({"temp": temperature}), 1)
            assert out.message().payload == b"50"
            rounds += 1
    report = dry_run.result()
    assert 0 < report["different"] < report["compared"] <= report["inputs"] <= 3 * rounds
    for difference in report["differences"]:
        assert difference["input"]["payload"] == '{"temp": 35}'
        assert difference["current"] == {"outputs": []}
        assert difference["changed"] == {"outputs": [{"clientid": "s1", "t": 35}]}
    assert ok(broker, "GET", "/rules/r/metrics")["metrics"]["matched"] == 3 * rounds


@pytest.mark.stable_cluster
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_rule_sees_a_message_once_per_cluster(start, tmp_path, idle, qos):
    settings = {"sql": 'SELECT node FROM "t"', "actions": [republish("out/1", payload="${node}")]}
    nodes = form(start, tmp_path, idle, {"rule_engine.rules.r": settings})
    out = subscriber(nodes[2])
    originals = [subscriber(node, "t", f"original{number}") for number, node in enumerate(nodes)]
    for number, node in enumerate(nodes):
        publisher = node.client(f"publisher{number}")
        reach(publisher, out, "out/probe")
        publisher.publish("t", "x", qos)
        assert out.message().payload == f"n{number}".encode()
    assert originals[2].message().payload == b"x"
    out.quiet()
    assert [node.metrics()["skein_rule_inputs_total"] for node in nodes] == [1, 1, 1]
