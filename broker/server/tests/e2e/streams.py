"""Declares streams and queues, and reads them with raw clients."""

import base64

import pytest

import wire
from bridges import ok
from broker import until


@pytest.fixture(autouse=True, params=["1", "2"])
def shard_count(request, monkeypatch):
    """Runs the tests of an importing module twice, because a sole shard finds its routes differently."""
    monkeypatch.setenv("E2E_SHARDS", request.param)


def declare(broker, kind="stream", name="s", topic_filter="t/#", **more) -> dict:
    declared = ok(broker, "POST", f"/{kind}s", {"name": name, "topic_filter": topic_filter} | more)
    assert declared["stats"], declared
    return declared


def await_stats(broker, path="/stream/s", **expected) -> dict:
    seen = {}

    def has_values():
        seen["last"] = stats = ok(broker, "GET", path)["stats"]
        return stats and expected.items() <= stats.items()

    until(has_values, (expected, seen), 40, 0.05)
    return seen["last"]


def stored(broker, path="/stream/s", query="limit=10000") -> list[bytes]:
    """The payloads on the first page of a range."""
    return [base64.b64decode(row["payload"]) for row in ok(broker, "GET", f"{path}/messages?{query}")["data"]]


def numbers(*bounds) -> list[bytes]:
    return [b"%d" % number for number in range(*bounds)]


def fill(broker, *bounds, prefix="t"):
    """Publishes a range of numbers, the even ones to `t/0` and the odd ones to `t/1`."""
    with broker.client() as publisher:
        publisher.publish_many((f"{prefix}/{number % 2}", str(number)) for number in range(*bounds))


def subscriber(broker, topic_filter, client_id="", version=wire.V5, qos=1, **arguments):
    client = broker.client(client_id, version, **arguments)
    assert client.subscribe((topic_filter, qos)).code == qos
    return client


def user(message) -> dict:
    """The user properties of a delivery."""
    return dict(message.all("user"))
