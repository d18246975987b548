"""Every counter moves when its thing happens, by the right amount, and no other one does.

Each function below makes something happen: what comes before its `yield` is not counted. The tables say what is: `name` once, `name*3` three times.
"""

import time

import pytest

import wire
from broker import until
from test_access import Files
from test_api import api
from test_scram import connect as prove
from test_scram import users

pytestmark = [pytest.mark.skein, pytest.mark.management]

# Nothing but clients is to be counted: the broker publishes no figures and no alarms, and no store answers later.
QUIET = {
    "node.shards": 2,
    "store.enabled": False,
    "sys_topics.sys_msg_interval": "infinity",
    "sys_topics.sys_heartbeat_interval": "infinity",
    "alarms.cpu": 100,
    "alarms.memory": 100,
    "alarms.open_files": 100,
}

# Counters that are sums of others: looked at in each case, and in no table.
SUMS = {
    "packets_received": [f"packets_{kind}_received" for kind in "connect publish puback pubrec pubrel pubcomp subscribe unsubscribe pingreq disconnect auth".split()],
    "packets_sent": [f"packets_{kind}_sent" for kind in "connack publish puback pubrec pubrel pubcomp suback unsuback pingresp disconnect auth".split()],
    "messages_received": [f"messages_qos{qos}_received" for qos in range(3)],
    "messages_sent": [f"messages_qos{qos}_sent" for qos in range(3)],
    "messages_retained_dropped": [f"messages_retained_dropped_{why}" for why in ("full", "too_large")],
    "delivery_dropped": [
        f"delivery_dropped_{why}" for why in "no_local too_large qos0_msg queue_full waiting_full expired revoked session_ended".split()
    ],
}

# How a message finds its way is told apart from what becomes of it; bytes have a test of their own.
APART = ("route_", "ring_", "bytes_", "messages_forward")


def counters(broker) -> dict:
    """All counters of clients and messages, shards added up."""
    samples = broker.metrics().items()
    return {name.removeprefix("mqtt_").removesuffix("_total"): int(value) for name, value in samples if name.startswith("mqtt_") and name.endswith("_total")}


def risen(broker, before) -> dict:
    return {name: value - before[name] for name, value in counters(broker).items() if value != before[name]}


def amounts(text) -> dict:
    parts = [part.partition("*") for part in text.split()]
    return {name: int(count or 1) for name, _, count in parts}


def check(broker, action, expected):
    """Has the action happen, and waits until all that is expected was counted. Nothing else may be."""
    steps = action(broker)
    next(steps)
    before = counters(broker)
    next(steps, None)
    wanted = amounts(expected)

    def told():
        return {name: count for name, count in risen(broker, before).items() if name not in SUMS and not name.startswith(APART)}

    try:
        until(lambda: told() == wanted, action.__name__)
    except AssertionError:
        pytest.fail(f"{action.__name__}: {told()} instead of {wanted}")
    rose = risen(broker, before)
    for name, parts in SUMS.items():
        assert rose.get(name, 0) == sum(rose.get(part, 0) for part in parts), f"{action.__name__}: {name} in {rose}"
    for client in broker.clients:
        client.close()
    broker.clients.clear()
    until(lambda: broker.counter("connections.count") == 0, "all are gone")


def connect(broker):
    yield
    broker.client("c")


def connect_with_a_bad_id(broker):
    yield
    broker.dial().connect("c" * 31, code=0x85)


def come_back(broker):
    broker.client("c", props={"session_expiry": 60}).disconnect()
    yield
    broker.client("c", clean=False, props={"session_expiry": 60})


def disconnect(broker):
    client = broker.client("c")
    yield
    client.disconnect()


def ping(broker):
    client = broker.client("c")
    yield
    client.quiet()


def be_silent(broker):
    client = broker.client("c", keep_alive=3)
    yield
    client.expect_disconnect(0x8D)


def send_rubbish(broker):
    client = broker.client("c")
    yield
    client.send(b"\0\0")
    client.expect_disconnect(0x81)


def subscribe(broker):
    client = broker.client("c")
    yield
    client.subscribe("a", ("b", 1))


def subscribe_too_deep(broker):
    client = broker.client("c")
    yield
    assert client.subscribe("a/b/c/d/e").codes == [0x8F]


def unsubscribe(broker):
    client = broker.client("c")
    client.subscribe("a", "b")
    yield
    client.unsubscribe("a", "b", "c")


def unsubscribe_from_no_group(broker):
    client = broker.client("c")
    yield
    assert client.unsubscribe("$share/g").codes == [0x8F]


def publish_to_nobody(broker):
    client = broker.client("c")
    yield
    for qos in range(3):
        client.publish("a", "x", qos)


def get_messages(broker):
    client, publisher = broker.client("c"), broker.client("p")
    client.subscribe(("a", 2))
    yield
    for qos in range(3):
        publisher.publish("a", "x", qos)
    client.payloads(3)
    client.quiet()


def acknowledge_nothing(broker):
    client = broker.client("c")
    yield
    client.send(wire.ack(wire.PUBACK, 7))
    client.send(wire.ack(wire.PUBREC, 7))
    assert client.expect(wire.PUBREL).code == 0x92
    client.send(wire.ack(wire.PUBREL, 7))
    assert client.expect(wire.PUBCOMP).code == 0x92
    client.send(wire.ack(wire.PUBCOMP, 7))


def publish_twice(broker):
    client = broker.client("c")
    yield
    for again in (False, True):
        client.send(wire.publish("a", "x", 2, 5, dup=again))
        client.expect(wire.PUBREC)


def publish_too_deep(broker):
    client = broker.client("c")
    yield
    assert client.publish("a/b/c/d/e", "x", 1).code == 0x90


def release_nothing(broker):
    client = broker.client("c")
    yield
    for packet_id in range(1, 4):
        client.send(wire.publish("a", "x", 2, packet_id))
        assert client.expect(wire.PUBREC).code == (0x97 if packet_id == 3 else 0x10)


def retain(broker):
    client = broker.client("c")
    yield
    client.publish("kept", "x", 1, retain=True)
    client.publish("kept", "x" * 200, 1, retain=True)


def publish_later(broker):
    client = broker.client("c")
    yield
    client.publish("$delayed/1000/a", "x", 1)


def publish_expired(broker):
    client = broker.client("c")
    client.subscribe(("a", 1))
    yield
    client.publish("a", "x", 1, props={"message_expiry": 0})


def miss_what_is_not_kept(broker):
    client, publisher = broker.client("c", props={"session_expiry": 60}), broker.client("p")
    client.subscribe(("a", 1))
    client.disconnect()
    yield
    publisher.publish("a", "x", 0)


def wait_until_queued(broker, count):
    """Without a store, PUBACK does not wait for the subscriber's shard."""
    until(lambda: broker.counter("queued_messages.count") == count, "the messages are queued")


def come_back_too_late(broker):
    client, publisher = broker.client("c", props={"session_expiry": 60}), broker.client("p")
    client.subscribe(("a", 1))
    client.disconnect()
    publisher.publish("a", "x", 1, props={"message_expiry": 3})
    wait_until_queued(broker, 1)
    time.sleep(3.1)
    yield
    broker.client("c", clean=False, props={"session_expiry": 60}).quiet()


def begin_anew(broker):
    client, publisher = broker.client("c", props={"session_expiry": 60}), broker.client("p")
    client.subscribe(("a", 1))
    client.disconnect()
    for _ in range(2):
        publisher.publish("a", "x", 1)
    wait_until_queued(broker, 2)
    yield
    broker.client("c")


def leave_a_group(broker):
    first, second, publisher = (broker.client(name) for name in ("first", "second", "p"))
    first.subscribe(("$share/g/a", 1))
    publisher.publish("a", "x", 1)
    first.expect(wire.PUBLISH)
    second.subscribe(("$share/g/a", 1))
    yield
    first.close()
    second.message()


# A client that comes in.
KNOWN = "client_connect client_connack packets_connect_received packets_connack_sent client_connected authentication_success "
# One that has not proved anything.
CAME = KNOWN + "authentication_success_anonymous "
GONE = "client_disconnected session_terminated "

CLIENTS = {
    connect: CAME + "session_created",
    connect_with_a_bad_id: "client_connect client_connack packets_connect_received packets_connack_sent packets_connack_error"
    " connection_refused_client_id",
    come_back: CAME + "session_resumed",
    disconnect: GONE + "packets_disconnect_received",
    ping: "packets_pingreq_received packets_pingresp_sent",
    be_silent: GONE + "client_keep_alive_timeout packets_disconnect_sent",
    send_rubbish: GONE + "packets_malformed packets_disconnect_sent",
    subscribe: "packets_subscribe_received packets_suback_sent client_subscribe*2",
    subscribe_too_deep: "packets_subscribe_received packets_suback_sent packets_subscribe_error",
    unsubscribe: "packets_unsubscribe_received packets_unsuback_sent client_unsubscribe*2",
    unsubscribe_from_no_group: "packets_unsubscribe_received packets_unsuback_sent packets_unsubscribe_error",
    publish_to_nobody: "packets_publish_received*3 packets_puback_sent packets_pubrec_sent packets_pubrel_received packets_pubcomp_sent"
    " messages_qos0_received messages_qos1_received messages_qos2_received messages_publish*3 messages_dropped*3 messages_dropped_no_subscribers*3",
    get_messages: "packets_publish_received*3 packets_puback_sent packets_pubrec_sent packets_pubrel_received packets_pubcomp_sent"
    " messages_qos0_received messages_qos1_received messages_qos2_received messages_publish*3"
    " packets_publish_sent*3 packets_puback_received packets_pubrec_received packets_pubrel_sent packets_pubcomp_received"
    " messages_qos0_sent messages_qos1_sent messages_qos2_sent messages_delivered*3 messages_acked*2 packets_pingreq_received packets_pingresp_sent",
    acknowledge_nothing: "packets_puback_received packets_puback_missed packets_pubrec_received packets_pubrec_missed packets_pubrel_sent"
    " packets_pubrel_received packets_pubrel_missed packets_pubcomp_sent packets_pubcomp_received packets_pubcomp_missed",
    # What comes again is received again, and published once.
    publish_twice: "packets_publish_received*2 packets_publish_inuse packets_pubrec_sent*2 messages_qos2_received*2"
    " messages_publish messages_dropped messages_dropped_no_subscribers",
    publish_too_deep: "packets_publish_received packets_publish_error packets_puback_sent messages_qos1_received messages_dropped",
    release_nothing: "packets_publish_received*3 packets_publish_quota_exceeded packets_pubrec_sent*3 messages_qos2_received*3"
    " messages_publish*2 messages_dropped*2 messages_dropped_no_subscribers*2",
    retain: "packets_publish_received*2 packets_puback_sent*2 messages_qos1_received*2 messages_publish messages_dropped*2"
    " messages_dropped_no_subscribers messages_retained messages_retained_no_subscribers messages_retained_dropped_too_large",
    publish_later: "packets_publish_received packets_puback_sent messages_qos1_received messages_delayed",
    publish_expired: "packets_publish_received packets_puback_sent messages_qos1_received messages_publish messages_dropped messages_dropped_expired"
    " messages_discarded_expired",
    miss_what_is_not_kept: "packets_publish_received messages_qos0_received messages_publish delivery_dropped_qos0_msg",
    come_back_too_late: CAME + "session_resumed delivery_dropped_expired messages_discarded_expired packets_pingreq_received packets_pingresp_sent",
    begin_anew: CAME + "session_discarded session_terminated session_created delivery_dropped_session_ended*2 messages_discarded_session_ended*2",
    leave_a_group: GONE + "delivery_redispatched messages_publish messages_qos1_sent messages_delivered messages_acked packets_publish_sent packets_puback_received",
}

LIMITS = {
    "mqtt.max_clientid_len": 30,
    "mqtt.max_topic_levels": 4,
    "mqtt.max_awaiting_rel": 2,
    "mqtt.mqueue_store_qos0": False,
    "retainer.max_payload_size": "100B",
}


def test_what_clients_do(start):
    broker = start(QUIET | LIMITS)
    for action, expected in CLIENTS.items():
        check(broker, action, expected)


def say_nothing(broker):
    yield
    broker.dial().expect_closed()


def release_too_late(broker):
    client = broker.client("c")
    client.send(wire.publish("a", "x", 2, 1))
    client.expect(wire.PUBREC)
    yield


def publish_too_fast(broker):
    client = broker.client("c")
    yield
    for _ in range(2):
        client.publish("a", "x", 1)


TIMES = {
    say_nothing: "client_connect client_connect_timeout connection_refused_timeout",
    # It was published when it came.
    release_too_late: "messages_dropped_await_pubrel_timeout",
    publish_too_fast: "client_throttled packets_publish_received*2 packets_puback_sent*2 messages_qos1_received*2"
    " messages_publish*2 messages_dropped*2 messages_dropped_no_subscribers*2",
}


def test_what_takes_too_long(start):
    rate = {"listeners.tcp.default.messages_rate": "1/3s", "listeners.tcp.default.messages_burst": 1}
    broker = start(QUIET | {"mqtt.idle_timeout": "4s", "mqtt.await_rel_timeout": "3s"} | rate)
    for action, expected in TIMES.items():
        check(broker, action, expected)


def prove_a_password(broker):
    yield
    broker.client("c", user="alice", password=b"open sesame")


def have_a_wrong_password(broker):
    yield
    broker.dial().connect("c", user="alice", password=b"x", code=0x86)


def want_too_much(broker):
    client = broker.client("c", user="alice", password=b"open sesame")
    yield
    assert client.subscribe("news").codes == [0]
    assert client.subscribe("secret").codes == [0x87]
    assert client.publish("secret", "x", 1).code == 0x87


RIGHTS = {
    prove_a_password: KNOWN + "client_authenticate session_created",
    have_a_wrong_password: "client_authenticate client_connect client_connack packets_connect_received packets_connack_sent"
    " packets_connack_error packets_connack_auth_error authentication_failure connection_refused_credentials",
    want_too_much: "authorization_allow authorization_deny*2 packets_subscribe_received*2 packets_subscribe_auth_error packets_suback_sent*2 client_subscribe"
    " packets_publish_received packets_publish_auth_error packets_puback_sent messages_qos1_received messages_dropped",
}


def test_who_may_what(start, tmp_path):
    files = Files(start, tmp_path, "deny all publish,subscribe secret\nallow all\n", **QUIET)
    for action, expected in RIGHTS.items():
        check(files.broker, action, expected)


def test_steps_of_an_authentication(idle):
    idle.settings |= QUIET
    broker = users(idle)

    def prove_in_steps(broker):
        yield
        assert prove(broker.dial(), "SCRAM-SHA-256", "256").code == 0

    check(broker, prove_in_steps, KNOWN + "session_created client_authenticate*2 packets_auth_sent packets_auth_received")
    broker.stop()


def test_a_route_is_asked_for_once(start):
    """Or never, if the client's shard knows by itself who wants the topic, which half of them do."""
    broker = start(QUIET)
    client = broker.client("c")
    misses = 0
    for number in range(20):
        broker.client(f"s{number}").subscribe(f"t/{number}")
        before = counters(broker)
        for _ in range(3):
            client.publish(f"t/{number}", "x", 1)
        rose = risen(broker, before)
        assert rose["route_cache_hit"] + rose.get("route_cache_miss", 0) == 3 and rose["route_cache_hit"] >= 2, rose
        misses += rose.get("route_cache_miss", 0)
    assert 0 < misses < 20


def test_bytes_are_those_of_packets(start):
    broker = start(QUIET)
    client = broker.client("c")
    before = counters(broker)
    client.subscribe("a")
    client.publish("a", "x" * 1000)
    client.message()
    client.send(wire.disconnect())
    client.expect_closed()
    sent = len(wire.subscribe(1, "a")) + len(wire.publish("a", "x" * 1000)) + 2
    received = 6 + len(wire.publish("a", "x" * 1000))
    until(lambda: risen(broker, before).get("bytes_received") == sent, f"{sent}, not {risen(broker, before)}")
    assert risen(broker, before)["bytes_sent"] == received


# The counters of the API and `$SYS` that have another name in `mqtt_*`.
PROMETHEUS_NAMES = {
    "client.auth.anonymous": "authentication_success_anonymous",
    "client.connect": "packets_connect_received",
    "client.subscribe": "packets_subscribe_received",
    "client.unsubscribe": "packets_unsubscribe_received",
    "messages.shards.forward": "messages_forward",
    "packets.connect": "packets_connect_received",
    "sockets.accepted": "client_connect",
    "subscriptions.added": "client_subscribe",
    "subscriptions.removed": "client_unsubscribe",
}


def test_everybody_is_told_the_same(start):
    """Shards added up, the API, Prometheus, and `$SYS`."""
    broker = start(QUIET | {"sys_topics.sys_msg_interval": "1s"})
    watcher = broker.client("watcher")
    clients = [broker.client(f"c{number}") for number in range(20)]
    for number, client in enumerate(clients):
        client.subscribe((f"t/{number}", 1))
    for number, client in enumerate(clients):
        # Each publishes once, so that both shards are sent to.
        client.send(wire.publish(f"t/{(number + 1) % 20}", "x"))
    for client in clients:
        client.message()
    metrics = broker.metrics()
    for name in ("messages_received", "messages_sent", "messages_forward", "ring_full"):
        parts = [metrics[f'skein_shard_{name}_total{{shard="{shard}"}}'] for shard in range(2)]
        assert sum(parts) == metrics[f"mqtt_{name}_total"], (name, parts)
        assert 0 not in parts or name in ("messages_forward", "ring_full"), (name, parts)
    before = api(broker, "GET", "/metrics?aggregate=true")[1]
    watcher.subscribe("$SYS/brokers/+/metrics/#")
    # The first round may come from a snapshot older than `before`.
    watcher.payloads(len(before))
    told = {}
    while told.keys() != before.keys():
        message = watcher.message()
        told[message.topic.split("/metrics/")[1].replace("/", ".")] = int(message.payload)
    after = counters(broker)
    plain = {name: PROMETHEUS_NAMES.get(name, name.replace(".", "_")) for name in before}
    assert set(plain.values()) == after.keys()
    same = 0
    for name, value in told.items():
        # Being told moves some of them.
        assert before[name] <= value <= after[plain[name]], name
        same += before[name] == after[plain[name]]
    assert same > 80
