"""An operator creates, limits, bills and removes tenants."""

import json
import signal
import urllib.error

import pytest

import wire
from broker import until
from replicated import connect, form, lose, wait_until_replicated
from tenant_users import ISOLATED, USERS, add_users, of, usage

pytestmark = [pytest.mark.skein, pytest.mark.access]
BANNED, QUOTA_EXCEEDED = 0x8A, 0x97


def api(node, method, path, body=None, key=None):
    try:
        return json.loads(node.ask(method, f"/api/v5{path}", body, key, timeout=60) or "{}")
    except urllib.error.HTTPError as error:
        return json.loads(error.read())


def names(node):
    return [row["name"] for row in api(node, "GET", "/tenants")["data"]]


def owners(node):
    """The tenants that have sessions, retained messages and delayed messages."""
    lists = (
        ("/clients", "clientid", ":"),
        ("/mqtt/retainer/messages", "topic", "/"),
        ("/mqtt/delayed/messages", "topic", "/"),
    )
    return [{row[field].split(mark)[1] for row in api(node, "GET", path)["data"]} for path, field, mark in lists]


@pytest.mark.core
def test_limits_apply_at_once_and_totals_survive_restarts(start):
    broker = start(ISOLATED | {"node.shards": 2})
    add_users([broker])

    def cli(*arguments):
        return broker.cli("tenants", *arguments, "--config", str(broker.config_file()))

    acme, globex = broker.client("a", **of("acme")), broker.client("a", **of("globex"))
    refused = cli("set", "acme", "max_connections=1", "messages_rate=fast")
    assert refused.returncode != 0
    assert "`limits.messages_rate` must be" in refused.stderr
    assert cli("set", "acme", "max_connections=1", "max_retained_messages=1", "--description", "small").returncode == 0
    broker.dial().connect("b", code=QUOTA_EXCEEDED, **of("acme"))
    for client, codes in ((acme, [False, True]), (globex, [False, False])):
        assert [client.publish(topic, b"x", 1, retain=True).code == QUOTA_EXCEEDED for topic in "ab"] == codes

    # A default applies at once too, unless a tenant overrides it.
    api(broker, "PUT", "/configs", {"tenants.max_retained_messages": 2})
    assert globex.publish("c", b"x", 1, retain=True).code == QUOTA_EXCEEDED
    assert cli("set", "acme", "max_retained_messages=").returncode == 0
    assert acme.publish("b", b"x", 1, retain=True).code != QUOTA_EXCEEDED

    api(broker, "PUT", "/tenants/globex", {"limits": {"messages_rate": "1/1h"}})
    message = {"topic": "t", "payload": "x"}
    assert [api(broker, "POST", "/publish?tenant=globex", message).get("code") for _ in "ab"] == [
        None,
        "TOO_MANY_REQUESTS",
    ]

    fields = ("messages_received", "messages_refused", "connections_refused", "retained_messages")
    for number in (signal.SIGTERM, signal.SIGKILL):
        broker.terminate(number)
        broker.start()
        assert [usage(broker, tenant, *fields) for tenant in ("acme", "globex")] == [[3, 1, 1, 2], [4, 2, 0, 2]]
    assert api(broker, "GET", "/tenants/acme")["effective_limits"] == {
        "max_connections": "1",
        "max_retained_messages": "2",
    }
    assert [line.split()[:4] for line in cli("list").stdout.splitlines()[1:]] == [
        ["acme", "0", "0", "3"],
        ["globex", "0", "0", "4"],
    ]

    for number in range(110):
        api(broker, "PUT", f"/tenants/a{number}", {})
    series = {
        name: value
        for name, value in broker.metrics().items()
        if name.startswith("skein_tenant_messages_received_total{")
    }
    assert len(series) == 100
    assert series['skein_tenant_messages_received_total{tenant="globex"}'] == 4

    assert api(broker, "DELETE", "/tenants/amce")["code"] == "NOT_FOUND"
    preview = cli("remove", "acme")
    assert preview.returncode == 1
    assert "Retained messages:  2" in preview.stdout
    assert usage(broker, "acme", "retained_messages") == [2]


@pytest.mark.cluster
def test_in_a_cluster(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, ISOLATED)
    add_users(nodes)
    api(nodes[0], "PUT", "/tenants/acme", {"limits": {"max_delayed_messages": 6}})
    for node in nodes:
        until(lambda node=node: names(node) == ["acme"], "the tenant is replicated")
    key = api(nodes[0], "POST", "/api_key", {"name": "acme", "tenant": "acme"})
    key = f"acme:{key['api_secret']}"
    assert len(api(nodes[0], "POST", "/devices?tenant=acme", {"ids": ["meter"]})["data"]) == 1
    for tenant in ("acme", "globex"):
        sleeper = connect(nodes[0], "sleeper", **of(tenant))
        sleeper.subscribe(("r/#", 1))
        sleeper.disconnect()
        for index, node in enumerate(nodes):
            client = connect(node, f"c{index}", **of(tenant), will=wire.Will("will", b"x", 1, retain=True))
            for topic in (f"r/{index}", "$delayed/600/a", "$delayed/600/b"):
                assert client.publish(topic, b"x", 1, retain=topic.startswith("r")).code < 0x80
    fields = ("connections", "sessions", "messages_received", "retained_messages", "delayed_messages")
    for node in nodes:
        until(lambda node=node: usage(node, "acme", *fields) == [3, 4, 9, 3, 6], "the usage is summed")
    assert usage(nodes[1], "acme", "queued_bytes") > [0]
    assert api(nodes[0], "GET", "/tenants/acme", key=key)["usage"]["sessions"] == 4
    assert api(nodes[0], "GET", "/tenants/globex", key=key) == api(nodes[0], "GET", "/tenants/unknown", key=key)

    # Wherever the messages of a client are stored, it meets the limit of the cluster.
    for index, node in enumerate(nodes):
        client = connect(node, f"clean{index}", props={}, **of("acme"))
        assert QUOTA_EXCEEDED in [client.publish("$delayed/600/c", b"x", 1).code for _ in range(7)]

    # No removal is complete without all nodes.
    wait_until_replicated(nodes)
    lose(nodes[2])
    assert api(nodes[0], "DELETE", "/tenants/acme")["code"] == "SERVICE_UNAVAILABLE"
    assert api(nodes[1], "GET", "/tenants/acme")["removing"]
    nodes[2].start(ready=False)
    until(lambda: "removed" in api(nodes[1], "DELETE", "/tenants/acme"), "the removal is complete", 90, 0.5)

    for node in nodes:
        until(lambda node=node: names(node) == ["globex"], "it is gone")
        until(
            lambda node=node: [it["user_id"] for it in api(node, "GET", USERS)["data"]] == ["globex-1"],
            "its users are gone",
        )
        until(lambda node=node: owners(node) == [{"globex"}] * 3, "its sessions and messages are gone")
        assert api(node, "GET", "/api_key") == []
    api(nodes[0], "POST", USERS, {"user_id": "acme-1", "password": "x"})
    nodes[0].dial().connect("c0", code=BANNED, **of("acme"))
    created = api(nodes[0], "PUT", "/tenants/acme", {})
    assert (created["limits"], set(created["usage"].values())) == ({}, {0})
    nodes[0].client("c0", **of("acme"))
