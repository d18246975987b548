"""A change that deletes acknowledged messages says how many, and changes nothing until it is confirmed."""

import pytest

import http_target
from bridges import CONFIRMED, QUICK, await_metrics, call, ok, rule
from commands import run
from http_target import ACTION, bridge, publish, reject_bad
from streams import await_stats, declare, fill, numbers, stored

pytestmark = [pytest.mark.skein, pytest.mark.integration]
target = http_target.target


def refused(broker, *arguments) -> str:
    """The error of a command that lacks `--yes`."""
    broker.expect_log("config_refused|log_throttled")
    ran = broker.cli(*arguments, "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "--yes" in ran.stderr, ran
    return ran.stderr


def question(broker, method, path, body=None) -> str:
    """The message of a request that lacks the confirmation."""
    broker.expect_log("config_refused|log_throttled")
    status, problem = call(broker, method, path, body)
    assert (status, problem["code"]) == (409, "CONFIRMATION_REQUIRED"), problem
    return problem["message"]


def test_an_action_with_waiting_messages(broker, target):
    broker.expect_log("action|connector")
    bridge(broker, target)
    publish(broker, *"abc")
    ok(broker, "DELETE", "/rules/r")
    loss = "action http:a is deleted with 3 waiting messages"
    assert loss in refused(broker, "actions", "delete", "http:a")
    assert loss in question(broker, "PUT", "/configs", {"actions.http.a": None, "connectors.http.c": None})
    shorter = ok(broker, "GET", ACTION) | {"resource_opts": QUICK | {"request_ttl": "10ms"}}
    assert "the lower limits of action http:a delete 3 waiting messages" in question(broker, "PUT", ACTION, shorter)
    ok(broker, "PUT", ACTION, shorter | {"resource_opts": QUICK | {"request_ttl": "1h"}})
    assert ok(broker, "GET", "/drops")["discarded"] == []
    run(broker, "actions", "delete", "http:a", "--yes")
    assert [(it["reason"], it["count"]) for it in ok(broker, "GET", "/drops")["discarded"]] == [("deleted", 3)]


def test_a_lower_limit_of_dead_letters(broker, target):
    reject_bad(broker, target)
    publish(broker, *[f"bad{number:1000}" for number in range(10)], "good")
    await_metrics(broker, ACTION, {"dead_letters": 10})
    action = ok(broker, "GET", ACTION)
    roomy, tight = (action | {"resource_opts": QUICK | {"max_dead_letter_bytes": it}} for it in ("1MB", "4KB"))
    ok(broker, "PUT", ACTION, roomy)
    assert "the lower limits of action http:a delete 7 dead letters" in question(broker, "PUT", ACTION, tight)
    ok(broker, "PUT", ACTION, tight, CONFIRMED)
    await_metrics(broker, ACTION, {"dead_letters": 3})


def test_a_rule_with_dead_letters(broker):
    broker.expect_log("dead_letters")
    rule(broker, 'SELECT payload.n AS n FROM "t/#"')
    publish(broker, "{")
    await_metrics(broker, "/rules/r", {"dead_letters": 1})
    loss = "rule r is deleted with 1 dead letter"
    assert loss in refused(broker, "rule-engine", "delete", "r")
    assert loss in question(broker, "PUT", "/flows/r", [])
    await_metrics(broker, "/rules/r", {"dead_letters": 1})
    run(broker, "rule-engine", "delete", "r", "--yes")
    assert call(broker, "GET", "/rules/r")[0] == 404


@pytest.mark.parametrize("kind", ["stream", "queue"])
def test_a_stream_or_a_queue_with_messages(broker, kind):
    path, command = f"/{kind}/s", f"{kind}s"
    declare(broker, kind, **({"overflow": "drop_oldest"} if kind == "queue" else {}))
    fill(broker, 20)
    await_stats(broker, path, messages=20)
    before = ok(broker, "GET", path) | {"stats": None}
    assert f"{kind} s is deleted with 20 messages" in refused(broker, command, "delete", "s")
    assert f"{kind} s delete 15 messages" in refused(broker, command, "set", "s", "--max-messages", "5")
    assert ok(broker, "GET", path) | {"stats": None} == before and stored(broker, path) == numbers(20)
    run(broker, command, "set", "s", "--max-messages", "20")
    run(broker, command, "set", "s", "--max-messages", "5", "--yes")
    await_stats(broker, path, messages=5)
    run(broker, command, "delete", "s", "--yes")
    declare(broker, kind)
    run(broker, command, "delete", "s")
