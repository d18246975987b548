"""A discarded message is reported with its reason in the metrics, `/drops`, the log and, unless requested, an alarm."""

import re

import pytest

import http_target
from bridges import CONFIRMED, await_metrics, ok
from broker import Broker, until
from http_target import ACTION, bridge, publish, reject_bad
from restores import restore
from streams import declare, fill
from test_api import run
from test_bridge_dead_letters import LETTERS
from test_queues import offline, wait_for_alarm

pytestmark = [pytest.mark.skein, pytest.mark.storage]
target = http_target.target


def await_discards(broker: Broker, **expected: tuple[int, list[str]]) -> None:
    seen = {}

    def is_counted() -> bool:
        seen.update({it["reason"]: (it["count"], it["holders"]) for it in ok(broker, "GET", "/drops")["discarded"]})
        return seen == expected

    until(is_counted, seen, 30, pause=0.1)
    for reason, (count, _) in expected.items():
        assert broker.metrics()[f"mqtt_messages_discarded_{reason}_total"] == count


def await_log(broker: Broker, pattern: str) -> None:
    # A request for the current rates makes the broker sample each second.
    ok(broker, "GET", "/monitor_current")
    until(lambda: re.search(pattern, broker.log()), pattern, 30, pause=0.1)


@pytest.mark.core
def test_the_limit_of_a_queue_raises_the_alarm_and_a_purge_does_not(broker):
    declare(broker, "queue", "jobs", limits={"max_shard_message_count": 10}, overflow="drop_oldest")
    fill(broker, 4)
    ok(broker, "DELETE", "/queue/jobs/messages")
    await_log(broker, "INFO.*messages_discarded.*purged.*jobs")
    assert "messages_dropped" not in broker.log()
    fill(broker, 25)
    await_discards(broker, purged=(4, ["jobs"]), queue_limit=(15, ["jobs"]))
    wait_for_alarm(broker, "messages_dropped")
    await_log(broker, "WARN.*messages_lost.*queue_limit.*jobs")
    ok(broker, "DELETE", "/queue/jobs", None, CONFIRMED)
    await_discards(broker, purged=(4, ["jobs"]), queue_limit=(15, ["jobs"]), deleted=(10, ["jobs"]))


def test_dead_letters_are_counted_at_their_limit_and_when_purged(broker, target):
    reject_bad(broker, target, {"max_dead_letter_bytes": "4KB"})
    publish(broker, *[f"bad{number:1000}" for number in range(10)], "good")
    await_metrics(broker, ACTION, {"failed": 10, "dead_letters": 3})
    ok(broker, "DELETE", LETTERS)
    await_discards(broker, dead_letter_limit=(7, ["http:a"]), purged=(3, ["http:a"]))


def test_a_full_buffer_and_its_removal_account_for_all_messages(broker, target):
    broker.expect_log("action|connector")
    target.start()
    bridge(broker, target, options={"max_buffer_bytes": "4KB", "buffer_full": "drop_new"})
    ok(broker, "PUT", "/connectors/http:c/enable/false")
    publish(broker, *["x" * 5000] * 10)
    ok(broker, "DELETE", "/rules/r")
    ok(broker, "DELETE", ACTION, None, CONFIRMED)
    await_discards(broker, buffer_full=(9, ["http:a"]), deleted=(1, ["http:a"]))


def test_a_rollback_warns_about_a_buffer_and_can_be_undone(broker, target):
    broker.expect_log("action|connector")
    bridge(broker, target)
    publish(broker, "a", "b")
    for options in (["--dry-run"], []):
        assert "`http:a` (2 on this node) are deleted in 24 hours" in run(broker, "config", "rollback", "0", *options)
    target.start()
    run(broker, "config", "rollback", "3")
    assert target.bodies(2) == [b"a", b"b"]
    await_discards(broker)


def test_messages_that_outlive_the_request_ttl_are_counted(broker, target):
    reject_bad(broker, target, {"request_ttl": "100ms"})
    target.status = lambda _: 503
    publish(broker, "a", "b")
    await_discards(broker, request_ttl=(2, ["http:a"]))


def test_a_restore_counts_the_queued_messages_that_the_archive_lacks_once(broker):
    offline(broker, "away", "t/#")
    fill(broker, 3)
    name = ok(broker, "POST", "/data/export")["filename"]
    fill(broker, 5)
    restore(broker, name)
    await_discards(broker, restored=(5, []))
    await_log(broker, "WARN.*messages_lost.*restored")
    assert broker.terminate() == 0
    await_discards(broker.start())


def test_a_shutdown_logs_the_discards_that_are_not_in_the_log_yet(broker):
    declare(broker, "queue", "jobs")
    for count in (3, 4):
        fill(broker, count)
        ok(broker, "DELETE", "/queue/jobs/messages")
        await_log(broker, "messages_discarded.*purged.*messages=3")
    assert broker.terminate() == 0
    assert re.search("messages_discarded.*purged.*messages=4", broker.log())
