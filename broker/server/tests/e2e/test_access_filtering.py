"""`authorization.filter_subscriptions`: a denied topic reaches a wide subscription in no way."""

import json

import pytest

import replicated
import wire
from backends import Http
from bridges import ok
from broker import until
from replicated import PERSISTENT
from streams import declare
from test_access import NOT_AUTHORIZED, Files
from test_api import run

pytestmark = [pytest.mark.skein, pytest.mark.access]
MODE = "authorization.filter_subscriptions"
RULES = "deny user alice subscribe t/private/#\nallow all publish\nallow all subscribe t/#\n"
INLINE = {"type": "file", "rules": RULES.replace("user alice", "all")}


@pytest.fixture
def files(start, tmp_path):
    return Files(start, tmp_path, RULES, **{MODE: "exceptions"})


def publish_both(writer, qos=1, retain=False):
    writer.publish("t/private/x", b"denied", qos, retain)
    writer.publish("t/public", b"allowed", qos, retain)


def expect_allowed(reader, count=1):
    assert reader.payloads(count) == [b"allowed"] * count
    reader.quiet()


def leave(broker, client):
    client.disconnect()
    until(lambda: not ok(broker, "GET", "/clients/reader")["connected"], "the client is offline")


@pytest.mark.parametrize(
    "settings, granted",
    [({}, []), ({MODE: "exceptions"}, ["t/#"]), ({MODE: "all"}, ["t/#", "t/+/x", "#", "t/private/#", "t/private"])],
)
def test_which_denied_subscriptions_are_granted(start, tmp_path, settings, granted):
    settings = settings | {"mqtt.exclusive_subscription": True}
    files = Files(start, tmp_path, "deny all subscribe eq t/+/x\n" + RULES, **settings)
    declare(files.broker)
    declare(files.broker, "queue", "q")
    prefixed = ["$share/g/t/#", "$queue/t/#", "$exclusive/t/#", "$stream/s", "$queue/q"]
    reader, filters = files.client("alice"), ["t/#", "t/+/x", "#", "t/private/#", "t/private", *prefixed]
    assert [it for it in filters if reader.subscribe(it).code != NOT_AUTHORIZED] == granted
    verdict = ok(files.broker, "GET", "/authorization/check?username=alice&action=subscribe&topic=t/%23")
    assert verdict["result"] == ("allow" if granted else "deny")


@pytest.mark.parametrize("more", [{"node.shards": 1}, {"node.shards": 2}, {"listeners.tcp.default.mountpoint": "m/"}])
def test_live_and_retained_messages_are_filtered(start, tmp_path, more):
    files = Files(start, tmp_path, RULES, **{MODE: "exceptions"} | more)
    writer, other = files.client("root"), files.client("bob")
    publish_both(writer, retain=True)
    readers = [
        files.client("alice", "a"),
        files.client("alice", "b", wire.V311),
        files.client("alice", "c", **PERSISTENT),
    ]
    for reader in [*readers, other]:
        assert reader.subscribe(("t/#", 2)).code == 2
    for reader in readers:
        expect_allowed(reader)
    writer.send(wire.publish("t/private/x", b"denied", 0, None, False) * 20)
    for qos in range(3):
        publish_both(writer, qos)
    for reader in readers:
        expect_allowed(reader, 3)
    assert other.payloads(28).count(b"denied") == 24
    until(lambda: files.broker.counter("delivery.filtered") == 3 * 24, "they are counted")
    why = run(files.broker, "why", "a")
    assert "withheld because the ACL denies" in why and "t/private/x" in why, why


def test_denied_messages_take_no_room_in_an_offline_queue(start, tmp_path):
    files = Files(start, tmp_path, RULES, **{MODE: "exceptions", "mqtt.max_mqueue_len": 5})
    reader, writer = files.client("alice", "reader", **PERSISTENT), files.client("root")
    reader.subscribe(("t/#", 1))
    leave(files.broker, reader)
    for _ in range(5):
        publish_both(writer)
    expect_allowed(files.client("alice", "reader", **PERSISTENT), 5)


@pytest.mark.core
def test_a_queue_is_filtered_after_a_crash(files):
    files.client("alice", "reader", **PERSISTENT).subscribe(("t/#", 1))
    files.broker.kill()
    files.broker.start()
    writer = files.client("root")
    writer.publish_many([("t/private/x", b"denied")] * 3000)
    publish_both(writer)
    reader = files.client("alice", "reader", **PERSISTENT)
    expect_allowed(reader)
    publish_both(writer, 0)
    expect_allowed(reader)


def test_a_user_who_takes_a_session_over_gets_only_its_own_share(start, request):
    # The names of an HTTP service are no accounts, so the session can change hands.
    service = Http(lambda _: {"result": "allow"})
    request.addfinalizer(service.stop)
    authenticator = {"authentication": [{"backend": "http", "http": {"url": service.url()}}]}
    broker = start(authenticator | {MODE: "exceptions", "authorization.sources": [{"type": "file", "rules": RULES}]})

    def reader(user):
        return broker.client("reader", user=user, password=b"x", **PERSISTENT)

    bob, writer = reader("bob"), broker.client(user="root", password=b"x")
    bob.subscribe(("t/#", 1))
    publish_both(writer)
    assert {bob.expect(wire.PUBLISH).payload for _ in range(2)} == {b"denied", b"allowed"}
    expect_allowed(reader("alice"))
    bob = reader("bob")
    publish_both(writer)
    assert set(bob.payloads(2)) == {b"denied", b"allowed"}


def test_acl_changes_apply_to_queued_messages_even_after_an_unsubscribe(files):
    reader, writer = files.client("bob", props={"receive_maximum": 1}), files.client("root")
    reader.subscribe(("t/#", 1), ("t/private/other", 1))
    writer.publish("t/public", b"allowed", 1)
    first = reader.expect(wire.PUBLISH)
    publish_both(writer)
    files.rules.write_text(RULES.replace("alice", "bob"))
    files.reload()
    until(lambda: files.broker.counter("client.revoked") == 1, "the session is rechecked")
    reader.unsubscribe("t/#")
    reader.acknowledge(first)
    expect_allowed(reader)


def test_a_subscription_that_would_now_be_refused_delivers_nothing(files):
    reader = files.client("alice", "reader", **PERSISTENT)
    reader.subscribe(("t/#", 1))
    files.rules.write_text("deny all subscribe eq t/#\n" + RULES)
    files.reload()
    reader.expect_disconnect(NOT_AUTHORIZED)
    reader = files.client("alice", "reader", **PERSISTENT)
    publish_both(files.client("root"), 0)
    until(lambda: files.broker.counter("delivery.dropped.revoked") == 2, "both messages are withheld")
    reader.quiet()
    assert "t/#" in json.dumps(ok(files.broker, "GET", "/clients/reader/subscriptions"))


def test_subscriptions_beyond_the_remembered_ones_are_filtered(start, tmp_path):
    files = Files(start, tmp_path, RULES, **{MODE: "all"})
    reader = files.client("alice")
    reader.subscribe(*(f"other/{number}" for number in range(100)), "#")
    publish_both(files.client("root"))
    expect_allowed(reader)


def test_the_built_in_acl_can_have_exceptions(start):
    broker = start({MODE: "exceptions", "authorization.sources": [{"type": "built_in_database"}]})
    rules = [
        {"permission": "deny", "action": "subscribe", "topic": "t/private/#"},
        {"permission": "allow", "action": "all", "topic": "t/#"},
    ]
    broker.ask("POST", "/api/v5/authorization/sources/built_in_database/rules/all", {"rules": rules})
    reader = broker.client()
    until(lambda: reader.subscribe("t/#").code == 0, "the rules apply")
    assert reader.subscribe("t/private/#").code == NOT_AUTHORIZED
    publish_both(broker.client())
    expect_allowed(reader)


def test_a_subscription_that_needs_a_backend_is_refused(start, request):
    service = Http(lambda _: {"result": "allow"})
    request.addfinalizer(service.stop)
    broker = start({MODE: "all", "authorization.sources": [INLINE, {"type": "http", "http": {"url": service.url()}}]})
    reader, writer = broker.client(), broker.client()
    assert [reader.subscribe(it).code for it in ("#", "t/#", "other")] == [NOT_AUTHORIZED, 0, 0]
    publish_both(writer)
    writer.publish("other", b"allowed", 1)
    expect_allowed(reader, 2)


@pytest.mark.variant
@pytest.mark.cluster
def test_filtering_holds_through_another_node_and_a_failover(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, {MODE: "exceptions", "authorization.sources": [INLINE]})
    name = replicated.client_led_by(nodes, nodes[2])
    reader = replicated.connect(nodes[0], name)
    assert reader.subscribe(("t/#", 1)).code == 1
    publish_both(nodes[1].client())
    expect_allowed(reader)
    replicated.lose(nodes[2])
    replicated.wait_until_serving(nodes[:2])
    writer = nodes[1].client()
    publish_both(writer)
    writer.publish("t/public", b"last", 1)
    assert set(replicated.collect(nodes[0], name, 2)) == {"allowed", "last"}
