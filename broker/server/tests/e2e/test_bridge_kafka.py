"""The Kafka action and source, with the guide's examples, against Apache Kafka."""

import contextlib
import json
import time

import confluent_kafka
import pytest

from broker import until
from databases import SECRET
from kafka import REFUSAL, Kafka, Relay
from targets import Bridge, example, one_batch, trust

pytestmark = [pytest.mark.skein, pytest.mark.integration]

METERS = [f"meter-{number}" for number in range(12)]
COMPACTED = {"cleanup.policy": "compact"}


@pytest.fixture
def cluster():
    """Starts clusters. Requested before `start`, to outlive the brokers."""
    with contextlib.ExitStack() as stack:

        def one(size: int = 1) -> Kafka:
            kafka = Kafka(size)
            stack.callback(kafka.remove)
            return kafka

        yield one


def settings(kafka: Kafka, listener: str = "PLAINTEXT") -> dict:
    return {"bootstrap_hosts": kafka.hosts(listener)} | (trust() if listener.endswith("SSL") else {})


def login(mechanism: str) -> dict:
    return {"authentication": {"mechanism": mechanism, "username": "skein", "password": SECRET}}


def producer(start, connector: dict, action: dict | None = None) -> Bridge:
    return Bridge(start, example("Kafka producer"), "kafka_producer", connector, action)


def consumer(start, connector: dict, source: dict | None = None) -> Bridge:
    return Bridge(start, example("Kafka consumer"), "kafka_consumer", connector, source)


def backlog(start, connector: dict, action: dict) -> Bridge:
    """A producer that only buffers until it is restarted. Its rule also selects `meter` and `time` from the payload."""
    sql = 'SELECT *, payload.meter AS meter, payload.time AS time FROM "sensors/#"'
    text = example("Kafka producer") + f"rule_engine.rules.readings.sql = {json.dumps(sql)}\n"
    return Bridge(start, text, "kafka_producer", connector | {"enable": False}, action)


def send(bridge: Bridge, client_id: str, readings) -> None:
    with bridge.broker.client(client_id) as client:
        client.publish_many(("sensors/1", json.dumps(it).encode()) for it in readings)


def lamp(bridge: Bridge):
    device = bridge.broker.client("lamp", clean=False, props={"session_expiry": 600})
    device.subscribe(("devices/lamp/commands", 1))
    return device


def temps(kafka: Kafka, topic: str = "readings") -> dict[str, list]:
    """The readings of each key, in the order of the log."""
    found = {}
    for record in kafka.records(topic):
        found.setdefault(record.key().decode(), []).append(json.loads(record.value())["temp"])
    return found


def numbers(first: int, end: int) -> list[bytes]:
    return [b"%d" % it for it in range(first, end)]


def receive(device, expected: list[bytes]) -> None:
    """Waits for each of these payloads. Others may be repeated in between."""
    missing = set(expected)
    while missing:
        missing.discard(device.message(60).payload)


def test_records_cross_both_ways_with_scram_and_tls(cluster, start):
    kafka, payload = cluster(), b"\x00\xff${clientid}"
    kafka.create("readings")
    kafka.create("commands")
    connector = settings(kafka, "SASL_SSL") | login("scram_sha_512")
    action = {"parameters.compression": "zstd", "parameters.buffer.mode": "hybrid"}
    bridge = producer(start, connector | {"socket_opts.nodelay": True}, action)
    bridge.broker.client("c1").publish("sensors/1", payload, 1, props=[("user", ("unit", "C"))])
    bridge.finishes(1)
    (record,) = kafka.records("readings")
    assert (record.key(), record.value()) == (b"c1", payload)
    assert dict(record.headers()) == {"unit": b"C", "mqtt_topic": b"sensors/1"}

    kafka.produce("commands", [b"before the group"], b"lamp")
    bridge = consumer(start, connector).connected()
    lamp(bridge).disconnect()
    commands = [b"on", b"\x00\xff", b"off"]
    kafka.produce("commands", commands, b"lamp")
    until(lambda: kafka.committed("commands", "skein-commands") == 4, "the offsets are committed", 60, pause=0.5)
    bridge.restart(connector)
    assert bridge.broker.client("lamp", clean=False, props={"session_expiry": 600}).payloads(3) == commands


@pytest.mark.slow
def test_a_key_goes_to_the_same_partition_as_with_other_clients(cluster, start):
    kafka = cluster()
    kafka.create("readings", 7)
    bridge = producer(start, settings(kafka) | {"authentication": "none"})
    for meter in METERS:
        bridge.publish([0], client_id=meter)
    bridge.finishes(len(METERS))
    other = kafka.client(confluent_kafka.Producer, {"partitioner": "murmur2"})
    for meter in METERS:
        other.produce("readings", b"", meter)
    assert other.flush(60) == 0
    assert len({(it.key(), it.partition()) for it in kafka.records("readings")}) == len(METERS)


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["action", "topic"])
def test_a_record_that_is_too_large_does_not_take_its_batch_along(cluster, start, limit):
    kafka = cluster()
    kafka.create("readings", config={"max.message.bytes": "2048"} if limit == "topic" else {})
    action = one_batch(3) | ({"parameters.max_batch_bytes": "2KB"} if limit == "action" else {})
    bridge = producer(start, settings(kafka), action)
    bridge.publish([1, 2, 3], ["a", "b" * 3000, "c"])
    bridge.finishes(2, failed=1)
    assert temps(kafka) == {"c1": [1, 3]}


@pytest.mark.slow
def test_a_record_without_a_key_harms_no_other_in_a_compacted_topic(cluster, start):
    kafka = cluster()
    kafka.create("readings", 1, COMPACTED)
    bridge = backlog(start, settings(kafka), {"parameters.message.key": "${meter}"})
    for first in range(0, 300, 100):
        send(bridge, "odd", [{"temp": first}])
        for meter in METERS:
            send(bridge, meter, ({"meter": meter, "temp": it, "note": "x" * 1000} for it in range(first, first + 100)))
    bridge.restart(settings(kafka))
    bridge.finishes(3600, failed=3)
    assert temps(kafka) == {meter: list(range(300)) for meter in METERS}


@pytest.mark.slow
def test_a_refused_record_costs_few_requests_and_no_duplicates(cluster, start):
    kafka, tomorrow_ms = cluster(), int(time.time() + 86400) * 1000
    kafka.create("readings", 1)
    with contextlib.closing(Relay(kafka.nodes[1], delay_s=0.04)) as relay:
        connector = {"bootstrap_hosts": relay.hosts}
        bridge = backlog(start, connector, {"parameters.message.timestamp": "${time}"})
        send(bridge, "c1", ({"temp": it} | ({"time": tomorrow_ms} if it == 950 else {}) for it in range(1900)))
        bridge.restart(connector)
        bridge.finishes(1899, failed=1)
        assert relay.produce_requests < 100
    assert temps(kafka) == {"c1": [it for it in range(1900) if it != 950]}


@pytest.mark.slow
@pytest.mark.serial
def test_a_partition_without_enough_replicas_delays_only_its_own_clients(cluster, start, at_most):
    kafka = cluster(3)
    kafka.create("readings", 3, {"min.insync.replicas": "2"}, replicas=[[1, 3], [1, 2], [2, 1]])
    bridge = producer(start, settings(kafka))
    for meter in METERS:
        bridge.publish([0], client_id=meter)
    bridge.finishes(len(METERS))
    healthy = sum(it.partition() != 0 for it in kafka.records("readings"))
    assert 0 < healthy < len(METERS)
    kafka.nodes[3].stop()
    until(lambda: kafka.partitions("readings")[0].isrs == [1], "the replica is out of sync", 60, pause=0.2)
    # For longer than librdkafka retries a record, and than `reject_after`.
    rounds, end = 1, time.monotonic() + 20
    while (began := time.monotonic()) < end:
        for meter in METERS:
            bridge.publish([rounds], client_id=meter)
        bridge.finishes(len(METERS) + rounds * healthy)
        assert time.monotonic() - began < at_most(5)
        rounds += 1
    kafka.start()
    bridge.finishes(rounds * len(METERS))
    assert temps(kafka) == {meter: list(range(rounds)) for meter in METERS}


@pytest.mark.serial
@pytest.mark.slow
def test_the_loss_of_one_of_three_servers_loses_nothing(cluster, start):
    kafka = cluster(3)
    for topic in ("readings", "commands"):
        kafka.create(topic, 3, {"min.insync.replicas": "2"})
    action, source = producer(start, settings(kafka)).connected(), consumer(start, settings(kafka)).connected()
    device, victim = lamp(source), kafka.nodes[kafka.partitions("readings")[0].leader]
    for first in range(0, 300, 100):
        for meter in METERS:
            action.publish(range(first, first + 100), client_id=meter)
            if (first, meter) == (100, METERS[6]):
                victim.stop()
        kafka.produce("commands", numbers(first, first + 100), b"lamp", partitions=3)
        receive(device, numbers(first, first + 100))
    action.finishes(3600)
    # A failover that takes longer than librdkafka's retries may repeat records.
    first_arrivals = {meter: list(dict.fromkeys(it)) for meter, it in temps(kafka).items()}
    assert first_arrivals == {meter: list(range(300)) for meter in METERS}


@pytest.mark.slow
def test_an_outage_loses_nothing_and_keeps_the_order(cluster, start):
    kafka = cluster()
    kafka.create("readings")
    bridge = producer(start, settings(kafka))
    bridge.publish([0])
    bridge.finishes(1)
    kafka.stop()
    bridge.publish(range(1, 300))
    bridge.disconnected()
    kafka.start()
    bridge.finishes(300)
    assert temps(kafka) == {"c1": list(range(300))}


@pytest.mark.slow
def test_a_missing_topic_is_a_status_and_loses_nothing(cluster, start):
    kafka = cluster()
    bridge = producer(start, settings(kafka))
    bridge.publish([1, 2])
    bridge.reports("Unknown topic")
    kafka.create("readings")
    bridge.finishes(2)
    assert temps(kafka) == {"c1": [1, 2]}


@pytest.mark.slow
def test_a_missing_topic_that_a_message_names_is_rejected_or_created(cluster, start):
    kafka = cluster()
    kafka.create("c1")
    bridge = producer(start, settings(kafka), {"parameters.topic": "${clientid}"})
    bridge.publish([1], client_id="c2")
    bridge.publish([2])
    bridge.finishes(1, failed=1)
    bridge = producer(start, settings(kafka) | {"allow_auto_topic_creation": True}, bridge.unit_settings)
    bridge.publish([3, 4], client_id="c2")
    bridge.finishes(2)
    assert (temps(kafka, "c1"), temps(kafka, "c2")) == ({"c1": [2]}, {"c2": [3, 4]})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mechanism", "listener"),
    [("plain", "SASL_SSL"), ("scram_sha_256", "SASL_PLAINTEXT"), ("scram_sha_512", "SASL_SSL")],
)
def test_a_wrong_password_is_a_status_and_loses_nothing(cluster, start, mechanism, listener):
    kafka = cluster()
    kafka.create("readings")
    connector = settings(kafka, listener) | login(mechanism)
    bridge = producer(start, connector | {"authentication.password": "not the password"})
    bridge.publish([1, 2])
    bridge.reports(REFUSAL, "connectors")
    bridge.restart(connector)
    bridge.finishes(2)
    assert temps(kafka) == {"c1": [1, 2]}


@pytest.mark.slow
def test_tls_verifies_the_server_with_the_same_system_cas_as_other_connectors(cluster, start, tmp_path):
    kafka = cluster()
    kafka.create("readings")
    connector = {"bootstrap_hosts": kafka.hosts("SSL"), "ssl.enable": True}
    bridge = producer(start, connector)
    bridge.reports("certificate verify failed", "connectors")
    bridge.restart(connector | {"ssl.cacertfile": "# Emptied.\n# It trusts nobody.\n"})
    bridge.reports("no server is trusted", "connectors")
    # OpenSSL by itself finds only files that are named by a hash.
    (tmp_path / "cas").mkdir()
    (tmp_path / "cas" / "ca.pem").symlink_to(trust()["ssl.cacertfile"])
    environment = {"SSL_CERT_DIR": str(tmp_path / "cas")}
    producer(lambda text: start(environment=environment, text=text), connector).connected()


@pytest.mark.slow
def test_latest_starts_at_the_end_in_a_group_that_has_a_member(cluster, start):
    kafka, group = cluster(), {"parameters.group_id": "plant"}
    kafka.create("other", 1)
    kafka.create("commands")
    kafka.produce("commands", numbers(0, 300), b"lamp", partitions=4)
    consumer(start, settings(kafka), group | {"parameters.topic": "other"}).connected()
    until(lambda: kafka.assignments("plant") == [1], "the group has a member", 60, pause=0.2)
    # The device subscribes before the source can deliver anything.
    bridge = consumer(start, settings(kafka) | {"enable": False}, group)
    lamp(bridge).disconnect()
    bridge.restart(settings(kafka))
    bridge.connected()
    kafka.produce("commands", numbers(300, 304), b"lamp", partitions=4)
    assert sorted(lamp(bridge).payloads(4, 60)) == numbers(300, 304)


@pytest.mark.slow
def test_a_rebalance_skips_no_record(cluster, start):
    kafka = cluster()
    kafka.create("commands", config=COMPACTED)

    def wait_for(assignments: list[int]) -> None:
        until(lambda: kafka.assignments("skein-commands") == assignments, assignments, 60, pause=0.2)

    first = consumer(start, settings(kafka)).connected()
    device = lamp(first)
    kafka.produce("commands", numbers(0, 100), b"lamp", partitions=4)
    assert sorted(device.payloads(100, 60)) == sorted(numbers(0, 100))
    until(lambda: kafka.committed("commands", "skein-commands") == 100, "the offsets are committed", 60, pause=0.5)
    second = consumer(start, settings(kafka)).connected()
    other = lamp(second)
    wait_for([2, 2])
    kafka.produce("commands", numbers(100, 200), b"lamp", partitions=4)
    assert sorted(device.payloads(50, 60) + other.payloads(50, 60)) == numbers(100, 200)
    # Its partitions wait for the end of its session, and then go on where it last committed.
    second.broker.kill()
    kafka.produce("commands", numbers(200, 300), b"lamp", partitions=4)
    receive(device, numbers(200, 300))
    wait_for([4])
    second.broker.start()
    wait_for([2, 2])
