"""Dead-letter queues, and what an action does when its target rejects some messages or all."""

import base64
import json
import shutil

import pytest

import http_target
from bridges import CONFIRMED, QUICK, action, alarms, await_metrics, await_status, call, connector, ok, rule
from broker import until
from http_target import ACTION, SELECT, bridge, publish, reject_bad
from restores import restore
from test_api import api, run
from test_persistence import again
from test_queues import wait_for_alarm

pytestmark = [pytest.mark.skein, pytest.mark.integration]
target = http_target.target

LETTERS = f"{ACTION}/dead_letters"
ALARM = "dead_letters:http:a"
REASON = "HTTP 400 Bad Request: my reason"


def payloads(broker):
    lines = broker.get(f"/api/v5{LETTERS}/download").splitlines()
    return [json.loads(line)["output"]["payload"] for line in lines]


@pytest.mark.core
def test_rejected_messages_survive_a_restart_and_are_replayed(broker, target):
    reject_bad(broker, target)
    publish(broker, b"bad1", b"good", b"bad\xff", b"bad3")
    await_metrics(broker, ACTION, {"success": 1, "failed": 3, "dead_letters": 3})
    await_status(broker, ACTION)
    assert broker.metrics()['skein_action_dead_letters{id="http:a"}'] == 3
    page = ok(broker, "GET", f"{LETTERS}?limit=2")
    assert [(it["rule"], it["reason"]) for it in page["data"]] == [("r", REASON)] * 2
    rest = ok(broker, "GET", f"{LETTERS}?limit=2&cursor={page['meta']['cursor']}")
    assert (len(rest["data"]), rest["meta"]["hasnext"], rest["meta"]["count"]) == (1, False, 3)
    assert ok(broker, "GET", f"{LETTERS}?limit=2&page=2")["data"] == rest["data"]
    again(broker, False)
    assert payloads(broker) == ["bad1", {"base64": base64.b64encode(b"bad\xff").decode()}, "bad3"]
    target.status = lambda request: 400 if request.body == b"bad1" else 200
    assert ok(broker, "POST", f"{LETTERS}/replay")["count"] == 3
    assert target.bodies(3) == [b"good", b"bad\xff", b"bad3"]
    await_metrics(broker, ACTION, {"success": 2, "failed": 1, "dead_letters": 1})
    assert payloads(broker) == ["bad1"]


def test_bytes_that_cannot_be_rendered_are_kept_and_replayed_with_a_corrected_template(broker, target):
    broker.expect_log("action_failed")
    target.start()
    bridge(broker, target, "${.}")
    publish(broker, b"\x00\xff")
    await_metrics(broker, ACTION, {"failed": 1, "dead_letters": 1})
    assert "UTF-8" in ok(broker, "GET", LETTERS)["data"][0]["reason"]
    assert payloads(broker) == [{"base64": "AP8="}]
    ok(broker, "PUT", ACTION, ok(broker, "GET", ACTION) | {"parameters": {"body": "${payload}"}})
    assert ok(broker, "POST", f"{LETTERS}/replay") == {"count": 1, "remaining": 0}
    assert target.bodies(1) == [b"\x00\xff"]


def test_a_kill_loses_no_rejected_message(broker, target):
    reject_bad(broker, target)
    sent = [f"bad{number}" for number in range(200)]
    publish(broker, *sent, "good")
    until(lambda: payloads(broker), "the first is rejected", 40)
    broker.kill()
    broker.start()
    # A confirmed message is not repeated, so another one shows that the target works.
    publish(broker, "good")
    await_metrics(broker, ACTION, {"queuing": 0, "inflight": 0})
    assert set(payloads(broker)) == set(sent)


def test_a_target_that_rejects_everything_loses_nothing_and_raises_an_alarm(broker, target):
    reject_bad(broker, target)
    sent = [b"bad%d" % number for number in range(50)]
    # A rejection is final if no other message follows within a second, so all are buffered first.
    ok(broker, "PUT", "/connectors/http:c/enable/false")
    publish(broker, *sent)
    ok(broker, "PUT", "/connectors/http:c/enable/true")
    await_status(broker, ACTION, "disconnected", f"the target rejects every message: {REASON}")
    until(lambda: REASON in broker.get("/api/v5/alarms?activated=true"), "the alarm quotes it", 40, pause=0.2)
    target.status = lambda _: 200
    await_metrics(broker, ACTION, {"success": 50, "failed": 0, "dead_letters": 0})
    assert sorted(target.bodies(50)) == sorted(sent)
    await_status(broker, ACTION)


@pytest.mark.variant
def test_a_message_that_keeps_failing_while_others_succeed_is_rejected(broker, target):
    reject_bad(broker, target, {"reject_after": "300ms"})
    target.status = lambda request: 503 if request.body == b"bad" else 200
    good = [b"%d" % number for number in range(10)]
    publish(broker, b"bad", *good)
    await_metrics(broker, ACTION, {"success": 10, "failed": 1})
    assert (target.bodies(10), payloads(broker)) == (good, ["bad"])


@pytest.mark.variant
def test_a_failing_client_holds_up_no_other_and_its_backlog_survives_a_restart(broker, target):
    reject_bad(broker, target, {"inflight_window": 1, "reject_after": "infinity"})
    target.status = lambda request: 500 if request.body.startswith(b"bad") else 200
    # More than a window, with gaps where the other client's messages were.
    bad = [b"bad%d" % number + bytes(900_000) for number in range(12)]
    other = broker.client("other")
    for payload in bad:
        publish(broker, payload)
        other.publish("t/1", "good", 1)
    await_metrics(broker, ACTION, {"success": 12, "failed": 0})
    again(broker, False)
    await_status(broker, ACTION, "disconnected", "HTTP 500")
    target.status = lambda _: 200
    await_metrics(broker, ACTION, {"success": 12, "queuing": 0, "inflight": 0})
    assert target.bodies(24) == [b"good"] * 12 + bad


@pytest.mark.variant
def test_a_window_full_of_rejected_messages_does_not_stop_the_action(broker, target):
    reject_bad(broker, target)
    publish(broker, *[b"bad" + b"x" * 900_000] * 12, b"good")
    await_metrics(broker, ACTION, {"success": 1, "failed": 12, "dead_letters": 12})
    assert set(target.bodies(1)) == {b"good"}


@pytest.mark.parametrize("bound", [{"max_dead_letter_bytes": "4KB"}, {"dead_letter_ttl": "100ms"}])
def test_a_drop_at_a_bound_raises_an_alarm(broker, target, bound):
    reject_bad(broker, target, bound)
    sent = [f"bad{number:1000}" for number in range(10)]
    publish(broker, *sent, "good")
    kept = 3 if "max_dead_letter_bytes" in bound else 0
    await_metrics(broker, ACTION, {"failed": 10, "dead_letters": kept, "dead_letters.dropped": 10 - kept})
    assert payloads(broker) == sent[10 - kept :]
    wait_for_alarm(broker, ALARM)
    assert ok(broker, "DELETE", LETTERS) == {"count": kept, "remaining": 0}
    if kept:
        # Every alarm outlasts its cause by 30 seconds and up to two checks.
        until(lambda: ALARM not in alarms(broker), "the alarm is cleared", 90, pause=0.5)


def test_what_no_fallback_action_takes_is_kept_until_the_action_is_deleted(broker, target):
    broker.expect_log("action_failed")
    target.status = lambda _: 400
    target.start()
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {}, name="off", enable=False)
    action(broker, "http", {}, fallback_actions=[{"kind": "reference", "type": "http", "name": "off"}])
    rule(broker, SELECT, "http:a")
    publish(broker, "x")
    await_metrics(broker, ACTION, {"failed": 1, "fallback.failed": 1, "dead_letters": 1})
    ok(broker, "PUT", f"{ACTION}/enable/false")
    for method, path, status in [
        ("POST", f"{LETTERS}/replay", 400),
        ("GET", f"{LETTERS}?cursor=x", 400),
        ("GET", "/actions/http:none/dead_letters", 404),
    ]:
        assert call(broker, method, path)[0] == status
    assert payloads(broker) == ["x"]
    ok(broker, "DELETE", "/rules/r")
    ok(broker, "DELETE", ACTION, None, CONFIRMED)
    action(broker, "http", {})
    assert payloads(broker) == []


@pytest.mark.parametrize("reader", ["subscriber", "queue", "stream"])
def test_a_fallback_republish_takes_a_message_only_if_it_reaches_someone(broker, target, reader):
    broker.expect_log("action_failed|dead_letters")
    target.status = lambda _: 400
    target.start()
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {}, fallback_actions=[{"kind": "republish", "args": {"topic": "failed/1", "qos": 1}}])
    rule(broker, SELECT, "http:a")
    publish(broker, "kept")
    await_metrics(broker, ACTION, {"failed": 1, "fallback.failed": 1, "fallback.success": 0, "dead_letters": 1})
    watcher = broker.client("watcher")
    if reader == "subscriber":
        watcher.subscribe(("failed/#", 1))
    else:
        ok(broker, "POST", f"/{reader}s", {"name": "failed", "topic_filter": "failed/#"})
    publish(broker, "taken")
    await_metrics(broker, ACTION, {"failed": 2, "fallback.failed": 1, "fallback.success": 1})
    assert payloads(broker) == ["kept"]


def test_a_viewer_lists_but_neither_reads_nor_changes_messages(broker, target):
    reject_bad(broker, target)
    made = ok(broker, "POST", "/api_key", {"name": "vic", "role": "viewer"})
    key = f"{made['api_key']}:{made['api_secret']}"
    requests = [("GET", ""), ("GET", "/download"), ("POST", "/replay"), ("DELETE", "")]
    assert [api(broker, method, LETTERS + path, key=key)[0] for method, path in requests] == [200, 403, 403, 403]


@pytest.mark.variant
def test_a_replay_leaves_room_for_new_messages(broker, target):
    reject_bad(broker, target)
    publish(broker, *[f"bad{number:1000}" for number in range(10)], "good")
    await_metrics(broker, ACTION, {"failed": 10})
    ok(broker, "PUT", "/connectors/http:c/enable/false")
    ok(broker, "PUT", ACTION, ok(broker, "GET", ACTION) | {"resource_opts": QUICK | {"max_buffer_bytes": "8KB"}})
    assert ok(broker, "POST", f"{LETTERS}/replay") == {"count": 4, "remaining": 6}
    assert broker.client("c").publish("t/1", "new", 1).code < 0x80


def test_the_replay_of_a_rule_needs_its_actions_and_leaves_room_in_their_buffers(broker, target):
    letters = "/rules/r/dead_letters"
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {"body": "${payload}"}, options={"max_buffer_bytes": "8KB"})
    rule(broker, 'SELECT payload.n AS payload FROM "t/#"', "http:a")
    sent = [b"x%1000d" % number for number in range(10)]
    publish(broker, *sent)
    ok(broker, "PUT", "/rules/r", {"sql": SELECT})
    ok(broker, "PUT", f"{ACTION}/enable/false")
    assert call(broker, "POST", f"{letters}/replay")[1]["message"] == "an action of the rule is disabled"
    ok(broker, "PUT", f"{ACTION}/enable/true")
    assert ok(broker, "POST", f"{letters}/replay") == {"count": 4, "remaining": 6}
    target.start()
    until(lambda: ok(broker, "POST", f"{letters}/replay")["remaining"] == 0, "all are replayed", 40, 0.1)
    assert target.bodies(10) == sent


def test_a_backup_has_the_queue_and_the_command_line_manages_it(start, target):
    source = start()
    reject_bad(source, target)
    publish(source, "bad1", "bad2", "good")
    await_metrics(source, ACTION, {"success": 1, "failed": 2})
    # A restart leaves the rejected messages in the queue only.
    again(source, False)
    name = json.loads(run(source, "data", "backup", "make", "--json"))["filename"]
    broker = start()
    broker.expect_log("action_failed")
    shutil.copytree(source.folder / "data/archives", broker.folder / "data/archives")
    restore(broker, name, reason="lost-site")
    run(broker, "data", "confirm")
    until(lambda: "broker_ready" in broker.log().partition("copy_confirmed")[2], "the copy restarts", 60, 0.1)

    def letters(*arguments):
        return run(broker, "actions", "dead-letters", *arguments, "http:a").splitlines()

    header, row = letters("list", "--limit", "1")
    assert header.split() == ["REJECTED", "RULE", "BYTES", "REASON"] and row.endswith(REASON)
    assert [json.loads(line)["output"]["payload"] for line in letters("download")] == ["bad1", "bad2"]
    assert letters("replay")[0].startswith("Replayed: 2.")
    await_metrics(broker, ACTION, {"failed": 2, "dead_letters": 2})
    assert letters("purge") == ["Deleted: 2. Remaining: 0."]
    assert letters("list") == []
