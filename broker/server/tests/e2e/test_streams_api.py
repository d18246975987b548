"""Managing streams and queues: configuration, REST, command line, backups, replay and the guide."""

import json
import re
import shutil
from datetime import datetime
from urllib.error import HTTPError

import pytest

import wire
from bridges import CONFIRMED, action, call, connector, ok, republish, rule
from broker import until
from http_target import target  # noqa: F401
from restores import restore
from streams import await_stats, declare, fill, numbers, stored, subscriber
from test_api import api, run
from test_first_day import PAGE, paste  # noqa: F401
from test_persistence import again
from test_session import kept

pytestmark = [pytest.mark.skein, pytest.mark.storage]
GUIDE = PAGE.with_name("streams.md")


def refusal(broker, method, path, body=None) -> str:
    broker.expect_log("can't be applied|log_throttled")
    status, answer = call(broker, method, path, body)
    assert status in (400, 409), answer
    return answer["message"]


@pytest.mark.parametrize("kind, other", [("stream", "queue"), ("queue", "stream")])
def test_one_is_created_changed_read_purged_and_deleted(broker, kind, other):
    path = f"/{kind}/a.b"
    made = declare(broker, kind, "a.b", data_retention_period=3_600_000, limits={"max_shard_message_count": 9999})
    assert made["data_retention_period"] == "1h" and ok(broker, "PUT", path, made) == made
    run(broker, f"{kind}s", "set", "a.b", "--max-bytes", "1GB")
    assert ok(broker, "GET", path)["limits"] == {"max_shard_message_count": 9999, "max_shard_message_bytes": "1GB"}
    assert call(broker, "DELETE", f"/{other}/a.b")[0] == 404 and ok(broker, "GET", f"/{other}s")["data"] == []
    declare(broker, kind, "c", "c")
    cursor = ok(broker, "GET", f"/{kind}s?limit=1")["meta"]["cursor"]
    assert [row["name"] for row in ok(broker, "GET", f"/{kind}s?cursor={cursor}")["data"]] == ["c"]

    fill(broker, 1200)
    assert stored(broker, path, "start=5&end=11&topic=t/1") == numbers(5, 11, 2)
    assert stored(broker, path, "start=2020-01-01T00:00:00Z&limit=2") == numbers(2)
    assert stored(broker, path, "start=latest") == stored(broker, path, "start=5000") == []
    lines = run(broker, f"{kind}s", "read", "a.b", "--start", "-1h", "--limit", "2000").splitlines()
    assert [line.split()[-1].encode() for line in lines] == numbers(1200)
    assert broker.metrics()[f'skein_stream_messages{{name="a.b",type="{kind}"}}'] == 1200
    assert "end" in refusal(broker, "DELETE", f"{path}/messages?end=5")
    run(broker, f"{kind}s", "purge", "a.b")
    again(broker, True)
    await_stats(broker, path, messages=0, bytes=0, next_offset=1200)
    fill(broker, 1)
    run(broker, f"{kind}s", "delete", "a.b", "--yes")
    assert call(broker, "GET", path)[0] == 404
    assert declare(broker, kind, "a.b")["stats"]["next_offset"] == 0 and stored(broker, path) == []


def test_each_mistake_and_limit_is_refused_by_name(broker):
    declare(broker)
    new = {"name": "q", "topic_filter": "t/#"}
    for field, values in {
        "name": ["", "_a", "a/b", "a" * 129, "s"],
        "topic_filter": [None, "a/#/b", "$share/g/t"],
        "data_retention_period": ["soon", 5, []],
        "limits": [{"max_shard_message_count": 0}, {"max_shard_message_bytes": "5B"}],
        "key_expression": ["payload.id", "nth(0, tokens(message.topic, '/'))"],
        "max_deliveries": [0],
        "ack_timeout": ["10ms", "soon"],
        "prefetch": [0, 257],
        "retry_delay": ["0s", "2m"],
        "overflow": ["block"],
        "dead_letter_topic": ["t/dead", "dead/#", "$SYS/dead"],
        "dispatch_strategy": ["sticky"],
    }.items():
        for value in values:
            assert field in refusal(broker, "POST", "/queues", new | {field: value})
    assert "is_ordered" in refusal(broker, "POST", "/streams", new | {"is_ordered": True})
    assert "whole cluster" in refusal(broker, "POST", f"/streams?node={ok(broker, 'GET', '/nodes')[0]['node']}", new)
    for change in ({"name": "x"}, {"topic_filter": "#"}, {"is_lastvalue": True}, {"key_expression": "message.topic"}):
        assert "can't be changed" in refusal(broker, "PUT", "/stream/s", change)
    for query in ("start=soon", "limit=10001", "topic=a%23"):
        assert query.split("=")[0] in refusal(broker, "GET", f"/stream/s/messages?{query}")
    for kind, limit in (("stream", 1), ("queue", 0)):
        settings = {"enable": True, f"max_{kind}_count": limit}
        assert ok(broker, "PUT", f"/{kind}s/config", settings) == settings
        assert f"max_{kind}_count` is {limit}" in refusal(broker, "POST", f"/{kind}s", new)


def test_a_file_is_checked(idle):
    queue = "mq.declared.s0.topic_filter = t\n"
    for text, problem in [
        (queue + "store.enabled = false", "requires `store.enabled = true`"),
        (queue + "streams.declared.s0.topic_filter = t", "has the name of a stream"),
        (
            queue + "streams.declared = " + json.dumps({f"n{n}": {"topic_filter": "t"} for n in range(1000)}),
            "more than 1000",
        ),
    ]:
        idle.text = text
        ran = idle.cli("config", "check", str(idle.config_file()))
        assert ran.returncode == 1 and problem in ran.stdout + ran.stderr, ran


def test_the_file_of_the_guide_is_followed_and_reloaded(start):
    broker = start(text=re.search(r"```hocon\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1])
    fill(broker, 3, prefix="sensors")
    broker.text += "streams.declared.telemetry.limits.max_shard_message_count = 2\n"
    broker.config_file()
    broker.ask("PUT", "/config/reload", "", timeout=30)
    broker.expect_log("stream_deletion_pending")
    until(lambda: "stream_deletion_pending:telemetry" in str(ok(broker, "GET", "/alarms")), "the alarm is raised", 30)
    assert stored(broker, "/stream/telemetry") == numbers(3)
    assert "stream telemetry delete 1 message" in refusal(broker, "PUT", "/stream/telemetry", {})
    run(broker, "streams", "set", "telemetry", "--yes")
    await_stats(broker, "/stream/telemetry", messages=2, next_offset=3)
    broker.expect_log("config_overridden.*mq.declared.jobs")
    ok(broker, "DELETE", "/queue/jobs", None, CONFIRMED)
    again(broker, False)
    assert ok(broker, "GET", "/queues")["data"] == []
    broker.text += "streams.declared.telemetry.topic_filter = other\n"
    broker.config_file()
    with pytest.raises(HTTPError) as refused:
        broker.ask("PUT", "/config/reload", "", timeout=30)
    broker.expect_log("can't be applied")
    assert b"can't be changed" in refused.value.read() and stored(broker, "/stream/telemetry") == numbers(1, 3)


def test_a_rollback_names_the_messages_that_it_affects_and_can_be_undone(broker):
    declare(broker, limits={"max_shard_message_count": 2})
    ok(broker, "PUT", "/stream/s", {"limits": {"max_shard_message_count": 9}})
    fill(broker, 5)
    assert "the oldest of its 5 messages" in run(broker, "config", "rollback", "1", "--dry-run")
    for options in (["--dry-run"], []):
        assert "its 5 messages are deleted in 24 hours" in run(broker, "config", "rollback", "0", *options)
    assert 'topic_filter = "t/#"' in refusal(broker, "POST", "/streams", {"name": "s", "topic_filter": "u"})
    broker.expect_log("stream_deletion_pending")
    assert "`s` is recovered" in run(broker, "config", "rollback", "2") and stored(broker) == numbers(5)
    run(broker, "config", "rollback", "0")
    assert "stream s is deleted with 5 messages" in refusal(broker, "DELETE", "/stream/s")
    paths = ("/queue/s", "/stream/s", "/stream/s")
    assert [call(broker, "DELETE", path, None, CONFIRMED)[0] for path in paths] == [404, 200, 404]
    assert declare(broker, topic_filter="u")["stats"]["next_offset"] == 0
    assert "can't be changed" in broker.cli("config", "rollback", "2", "--config", str(broker.config_file())).stderr


def test_roles_and_scopes_apply_and_changes_are_audited(broker):
    declare(broker)
    assert until(lambda: ok(broker, "GET", "/audit")["data"], "the change is recorded")[0]["names"] == ["s"]
    requests = [
        ("GET", "/streams"),
        ("GET", "/stream/s/messages"),
        ("DELETE", "/stream/s/messages"),
        ("GET", "/queue/s/messages"),
    ]
    for name, rights, expected in [
        ("viewer", {"role": "viewer"}, [200, 403, 403, 403]),
        ("monitor", {"scopes": ["monitoring"]}, [403] * 4),
        ("operator", {"scopes": ["connections"]}, [200, 200, 200, 404]),
    ]:
        key = "{api_key}:{api_secret}".format(**ok(broker, "POST", "/api_key", {"name": name} | rights))
        assert [api(broker, *request, key=key)[0] for request in requests] == expected
        assert api(broker, "POST", "/rules/r/replay", {"stream": "s"}, key)[0] == 403
    until(lambda: ok(broker, "GET", "/audit?source=operator&http_method=POST")["data"], "the last request is recorded")
    purge = ok(broker, "GET", "/audit?kind=change")["data"][1]
    assert (purge["source"], purge["http_request"]) == ("operator", "/api/v5/stream/s/messages")


def test_a_backup_holds_declarations_messages_and_positions(broker, start):
    declare(broker)
    declare(broker, "queue", "q")
    fill(broker, 3)
    subscriber(broker, "$stream/s", "r", **kept(wire.V5)).disconnect()
    fill(broker, 3, 6)
    name = json.loads(run(broker, "data", "backup", "make", "--json"))["filename"]
    copy = start({"node.shards": 2})
    declare(copy, name="own")
    fill(copy, 1)
    shutil.copytree(broker.folder / "data/archives", copy.folder / "data/archives")
    restore(copy, name)
    fill(copy, 6, 7)
    assert stored(copy) == subscriber(copy, "$queue/q").payloads(7) == numbers(7)
    assert stored(copy, "/stream/own") == [b"0", b"6"]
    assert copy.client("r", **kept(wire.V5)).payloads(4) == numbers(3, 7)


def test_a_replay_waits_for_a_full_buffer_and_keeps_the_original_times(broker, target):  # noqa: F811
    declare(broker)
    fill(broker, 200)
    connector(broker, "http", {"url": target.url})
    action(broker, "http", {}, options={"max_buffer_bytes": "4KB"})
    rule(broker, 'SELECT payload, timestamp FROM "t/1"', "http:a")
    progress = ok(broker, "POST", "/rules/r/replay", {"stream": "s"})
    assert 0 < progress["next"] < progress["end"] == 200
    target.start()
    run(broker, "streams", "replay", "s", "--rule", "r", "--start", str(progress["next"]))
    rows = [json.loads(body) for body in target.bodies(100)]
    assert [row["payload"].encode() for row in rows] == numbers(1, 200, 2)
    published = ok(broker, "GET", "/stream/s/messages?start=199")["data"][0]["publish_at"]
    assert rows[-1]["timestamp"] == round(datetime.fromisoformat(published).timestamp() * 1000)
    ok(broker, "PUT", "/actions/http:a/enable/false")
    assert "must be enabled" in refusal(broker, "POST", "/rules/r/replay", {"stream": "s"})


def test_a_replay_into_its_own_stream_ends(broker):
    declare(broker)
    fill(broker, 600)
    rule(broker, 'SELECT * FROM "t/#"', republish("t/copy", payload="${payload}", direct_dispatch=True))
    assert run(broker, "streams", "replay", "s", "--rule", "r").endswith("replayed 600 messages\n")
    assert stored(broker) == numbers(600) * 2


def test_the_guide_works_as_written(broker, paste):  # noqa: F811
    def without_times(text):
        return re.sub(r"\d{16}|\d{4}-\d\d-\d\dT\S+", "TIME", text)

    session = "".join(re.findall(r"^```console\n(.*?)^```$", GUIDE.read_text(), re.DOTALL | re.MULTILINE))
    steps = re.split(r"^\$ ", session, flags=re.MULTILINE)[1:]
    assert len(steps) > 10
    for step in steps:
        command, output = step.split("\n", 1)
        command = command.replace("mosquitto_pub ", f"mosquitto_pub -p {broker.port} ")
        assert without_times(paste(command)) == without_times(output), command
