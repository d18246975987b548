"""The dead-letter queue of a rule: the inputs on which it fails."""

import base64
import json

import pytest

from bridges import CONFIRMED, alarms, await_metrics, call, ok, republish, rule
from broker import until
from replicated import form, lose

pytestmark = [pytest.mark.skein, pytest.mark.integration]

RULE = "/rules/r"
LETTERS = f"{RULE}/dead_letters"
FAILING = 'SELECT payload.n AS payload FROM "t/#"'
CORRECTED = 'SELECT payload FROM "t/#"'


def publish(broker, *payloads, name="c"):
    with broker.client(name) as client:
        codes = [client.publish("t/1", payload, 1).code for payload in payloads]
    assert max(codes) < 0x80


def inputs(broker):
    return [json.loads(line)["input"] for line in broker.get(f"/api/v5{LETTERS}/download").splitlines()]


def payloads(broker):
    return [it["payload"] for it in inputs(broker)]


def watch(broker):
    watcher = broker.client("watcher")
    watcher.subscribe(("out/#", 1))
    return watcher


@pytest.mark.core
def test_the_input_of_a_failed_statement_survives_a_kill_and_is_replayed(broker):
    rule(broker, FAILING, republish("out/1"))
    publish(broker, b"{", b'{"n": 1}', b"\xff")
    broker.kill()
    broker.start()
    await_metrics(broker, RULE, {"dead_letters": 2})
    assert broker.metrics()['skein_rule_dead_letters{rule="r"}'] == 2
    assert [(it["rule"], "JSON" in it["reason"]) for it in ok(broker, "GET", LETTERS)["data"]] == [("r", True)] * 2
    assert [(it["clientid"], it["topic"], it["qos"]) for it in inputs(broker)] == [("c", "t/1", 1)] * 2
    kept = ["{", {"base64": base64.b64encode(b"\xff").decode()}]
    assert payloads(broker) == kept
    assert ok(broker, "POST", f"{LETTERS}/replay")["count"] == 2
    assert payloads(broker) == kept

    watcher = watch(broker)
    ok(broker, "PUT", RULE, {"sql": CORRECTED})
    assert ok(broker, "POST", f"{LETTERS}/replay") == {"count": 2, "remaining": 0}
    assert watcher.payloads(2) == [b"{", b"\xff"]


def test_a_replay_repeats_no_output_that_has_succeeded(broker):
    sql = 'FOREACH payload DO {} AS site, item AS payload FROM "t/#"'
    watcher = watch(broker)
    rule(broker, sql.format("item"), republish("out/all", payload="all ${payload}"), republish("out/${site}"))
    publish(broker, '["a", "#", "c"]')
    assert watcher.payloads(5) == [b"all a", b"a", b"all #", b"all c", b"c"]
    # Neither another failure of the action nor one of the statement forgets what is done.
    for site in ("item", "int(item)", "bin2hexstr(item)"):
        ok(broker, "PUT", RULE, {"sql": sql.format(site)})
        assert ok(broker, "POST", f"{LETTERS}/replay")["count"] == 1
    assert payloads(broker) == []
    publish(broker, '["end"]')
    assert watcher.payloads(3) == [b"#", b"all end", b"end"]


@pytest.mark.config({"rewrite": [{"source_topic": "later/#", "re": "^later/(.+)$", "dest_topic": "$delayed/$1"}]})
def test_a_republish_to_a_topic_that_the_broker_refuses_is_a_dead_letter(broker):
    watcher = watch(broker)
    rule(broker, CORRECTED, republish("${payload}"))
    topics = ["a/" * 128 + "a", "$SYS/a", "$delayed/soon/a", "$delayed/1/$SYS/a", "later/soon/a"]
    publish(broker, *topics, "$delayed/0/out/1")
    assert watcher.payloads(1) == [b"$delayed/0/out/1"]
    assert payloads(broker) == topics
    assert "mqtt.max_topic_levels" in ok(broker, "GET", LETTERS)["data"][0]["reason"]


@pytest.mark.parametrize("sql", [CORRECTED, "SELECT payload, jq('.', '1') AS n FROM \"t/#\""], ids=["shard", "worker"])
def test_a_republish_that_cannot_be_delayed_or_is_reserved_is_a_dead_letter(start, sql):
    broker = start({"node.shards": 1, "delayed.max_delayed_messages": 1})
    watcher = watch(broker)
    rule(broker, sql, republish("out/all", payload="all"), republish("${payload}"))
    assert broker.cli("config", "set", "retainer.sparkplug_aware", "true").returncode == 0
    refused = ["$delayed/99999999/a", "$sparkplug/certificates/a", "$delayed/0/out/1"]
    for count, topic in enumerate(["$delayed/3600/a", *refused]):
        publish(broker, topic)
        await_metrics(broker, RULE, {"dead_letters": count, "actions.failed": count, "actions.success": count + 2})
    assert payloads(broker) == refused
    assert "delayed.max_delayed_messages" in ok(broker, "GET", LETTERS)["data"][2]["reason"]
    assert broker.cli("config", "set", "delayed.max_delayed_messages", "2").returncode == 0
    assert ok(broker, "POST", f"{LETTERS}/replay")["count"] == 3
    assert watcher.payloads(5) == [b"all"] * 4 + [b"$delayed/0/out/1"]
    assert sorted(payloads(broker)) == refused[:2]


def test_a_cycle_of_rules_ends_in_a_dead_letter_and_a_rule_that_matches_its_own_message_has_none(broker):
    rule(broker, CORRECTED, republish("u/1"))
    rule(broker, 'SELECT payload FROM "u/#"', republish("t/2"), name="back")
    rule(broker, 'SELECT payload FROM "own/#"', republish("own/2"), name="own")
    publish(broker, "x")
    broker.client().publish("own/1", "x", 1)
    assert ["cycle" in it["reason"] for it in ok(broker, "GET", LETTERS)["data"]] == [True]
    await_metrics(broker, "/rules/own", {"actions.discarded": 1, "dead_letters": 0})
    watcher = watch(broker)
    ok(broker, "PUT", RULE, {"actions": [republish("out/1")]})
    assert ok(broker, "POST", f"{LETTERS}/replay") == {"count": 1, "remaining": 0}
    assert watcher.payloads(1) == [b"x"]


@pytest.mark.parametrize(
    ("sql", "corrected"),
    [
        ("SELECT jq('.n', payload) AS n FROM \"t/#\"", 'SELECT clientid FROM "t/#"'),
        (
            'SELECT int(clientid) AS n FROM "$events/client/disconnected"',
            'SELECT clientid FROM "$events/client/disconnected"',
        ),
    ],
    ids=["jq", "event"],
)
def test_workers_and_events_have_dead_letters_too(broker, sql, corrected):
    watcher = watch(broker)
    rule(broker, sql, republish("out/1", payload="${clientid}"))
    publish(broker, "{")
    await_metrics(broker, RULE, {"dead_letters": 1})
    ok(broker, "PUT", RULE, {"sql": corrected})
    assert ok(broker, "POST", f"{LETTERS}/replay") == {"count": 1, "remaining": 0}
    assert watcher.payloads(1) == [b"c"]


@pytest.mark.parametrize("limit", [{"max_dead_letter_bytes": "5KB"}, {"dead_letter_ttl": "1s"}])
def test_a_rule_that_always_fails_refuses_nobody_and_drops_its_oldest_inputs(start, limit):
    broker = start({f"rule_engine.{key}": value for key, value in limit.items()})
    rule(broker, FAILING)
    sent = [f"x{number:1000}" for number in range(20)]
    publish(broker, *sent)
    kept = 3 if "max_dead_letter_bytes" in limit else 0
    await_metrics(broker, RULE, {"dead_letters": kept, "dead_letters.dropped": 20 - kept})
    assert payloads(broker) == sent[20 - kept :]
    until(lambda: "dead_letters:rule:r" in alarms(broker), "the alarm is raised", 40, pause=0.2)


def test_dead_letters_stay_while_the_rule_is_disabled_and_are_deleted_with_it(broker):
    rule(broker, FAILING)
    publish(broker, "{")
    ok(broker, "PUT", RULE, {"enable": False})
    status, answer = call(broker, "POST", f"{LETTERS}/replay")
    assert (status, answer["message"], payloads(broker)) == (400, "the rule is disabled", ["{"])
    for path in ("/rules/none", "/actions/rule:r"):
        assert call(broker, "GET", f"{path}/dead_letters")[0] == 404
    ok(broker, "DELETE", RULE, None, CONFIRMED)
    rule(broker, FAILING)
    assert payloads(broker) == []


def test_the_replay_of_a_stream_makes_no_dead_letters(broker):
    ok(broker, "POST", "/streams", {"name": "s", "topic_filter": "t/#"})
    publish(broker, "{")
    until(lambda: ok(broker, "GET", "/stream/s")["stats"]["messages"] == 1, "the stream has it")
    rule(broker, FAILING)
    broker.ask("POST", f"/api/v5{RULE}/replay", {"stream": "s"}, timeout=30)
    await_metrics(broker, RULE, {"failed.exception": 1, "dead_letters": 0})


def test_the_command_line_manages_the_dead_letters_of_a_rule(broker):
    def letters(command):
        ran = broker.cli("rule-engine", "dead-letters", command, "r")
        assert ran.returncode == 0, ran.stderr
        return ran.stdout.splitlines()

    rule(broker, FAILING)
    publish(broker, "{")
    assert [line.split()[1] for line in letters("list")] == ["RULE", "r"]
    assert [json.loads(line)["input"]["payload"] for line in letters("download")] == ["{"]
    assert letters("replay") == ["Replayed: 1. Remaining: 1."]
    assert letters("purge") == ["Deleted: 1. Remaining: 0."]


@pytest.mark.cluster
def test_the_dead_letters_of_a_rule_outlive_their_node(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    for node in nodes:
        node.expect_log("partitions_under_replicated")
    rule(nodes[0], FAILING, republish("out/1"))
    sent = [f"x{number:02}" for number in range(24)]
    for number, payload in enumerate(sent):
        publish(nodes[number % 3], payload, name=payload)
    await_metrics(nodes[0], RULE, {"dead_letters": len(sent)})
    assert ok(nodes[0], "POST", f"{LETTERS}/replay")["remaining"] >= len(sent)
    await_metrics(nodes[0], RULE, {"dead_letters": len(sent)})
    ok(nodes[0], "PUT", RULE, {"sql": CORRECTED})
    series = 'skein_rule_dead_letters{rule="r"}'
    *spared, victim = sorted(nodes, key=lambda node: node.metrics().get(series, 0))
    lose(victim)
    until(lambda: sum(it.metrics().get(series, 0) for it in spared) == len(sent), "others take them over", 40, 0.1)
    watcher = watch(spared[0])
    replayed = ok(spared[0], "POST", f"{LETTERS}/replay")
    assert (replayed["count"], replayed["remaining"]) == (len(sent), 0)
    assert sorted(watcher.payloads(len(sent))) == [it.encode() for it in sent]
