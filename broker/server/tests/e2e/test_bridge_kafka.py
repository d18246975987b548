"""The Kafka action and source, with the guide's examples, against librdkafka's mock cluster."""

import contextlib
import json

import pytest

from broker import HOST, until
from databases import SECRET
from kafka import REFUSAL, Kafka
from targets import Bridge, example, one_batch, trust

pytestmark = pytest.mark.skein


@pytest.fixture
def cluster():
    """Starts clusters with the topics of the examples. Requested before `start`, to outlive the brokers."""
    with contextlib.ExitStack() as stack:

        def one(**options) -> Kafka:
            kafka = Kafka(**options)
            stack.callback(kafka.remove)
            kafka.create("readings")
            kafka.create("commands")
            return kafka

        yield one


def settings(kafka: Kafka) -> dict:
    return {"bootstrap_hosts": f"{HOST}:{kafka.port}", "metadata_request_timeout": "1s"}


def producer(start, connector: dict, action: dict | None = None) -> Bridge:
    return Bridge(start, example("Kafka producer"), "kafka_producer", connector, action)


def temps(kafka: Kafka, topic: str = "readings") -> list:
    return [json.loads(record.value())["temp"] for record in kafka.records(topic)]


def test_a_record_has_its_key_headers_and_bytes(cluster, start):
    kafka, payload = cluster(), b"\x00\xff${clientid}"
    action = {"parameters.compression": "zstd", "parameters.buffer.mode": "hybrid"}
    bridge = producer(start, settings(kafka) | {"authentication": "none", "socket_opts.nodelay": True}, action)
    bridge.broker.client("c1").publish("sensors/1", payload, 1, props=[("user", ("unit", "C"))])
    bridge.finishes(1)
    (record,) = kafka.records("readings")
    assert (record.key(), record.value()) == (b"c1", payload)
    assert dict(record.headers()) == {"unit": b"C", "mqtt_topic": b"sensors/1"}


def test_a_record_that_is_too_large_does_not_take_its_batch_along(cluster, start):
    kafka = cluster()
    bridge = producer(start, settings(kafka), one_batch(3) | {"parameters.max_batch_bytes": "2KB"})
    bridge.publish([1, 2, 3], ["a", "b" * 3000, "c"])
    bridge.finishes(2, failed=1)
    assert temps(kafka) == [1, 3]


def test_an_outage_loses_nothing_and_keeps_the_order(cluster, start):
    kafka = cluster()
    bridge = producer(start, settings(kafka))
    bridge.publish([0])
    bridge.finishes(1)
    kafka.stop()
    bridge.publish(range(1, 300))
    bridge.disconnected()
    kafka.start()
    bridge.finishes(300)
    assert temps(kafka) == list(range(300))


def test_a_missing_topic_is_a_status_and_loses_nothing(cluster, start):
    kafka = cluster()
    bridge = producer(start, settings(kafka), {"parameters.topic": "later"})
    bridge.publish([1, 2])
    bridge.reports("Unknown topic")
    kafka.create("later")
    bridge.finishes(2)
    assert temps(kafka, "later") == [1, 2]


@pytest.mark.parametrize(
    ("mechanism", "name", "tls"),
    [("plain", "PLAIN", True), ("scram_sha_256", "SCRAM-SHA-256", False), ("scram_sha_512", "SCRAM-SHA-512", True)],
)
def test_a_wrong_password_is_a_status_and_loses_nothing(cluster, start, mechanism, name, tls):
    kafka, login = cluster(tls=tls, sasl=name), {"mechanism": mechanism, "username": "skein", "password": SECRET}
    connector = settings(kafka) | {"authentication": login} | (trust() if tls else {})
    bridge = producer(start, connector | {"authentication.password": "not the password"})
    bridge.publish([1, 2])
    bridge.reports(REFUSAL, "connectors")
    bridge.restart(connector)
    bridge.finishes(2)
    assert temps(kafka) == [1, 2]


def test_tls_verifies_the_server(cluster, start):
    bridge = producer(start, settings(cluster(tls=True)) | {"ssl.enable": True})
    bridge.reports("certificate verify failed", "connectors")
    bridge.restart(settings(cluster(tls=True)) | {"ssl.cacertfile": "# Emptied.\n# It trusts nobody.\n"})
    bridge.reports("no server is trusted", "connectors")


def test_tls_trusts_the_same_system_cas_as_other_connectors(cluster, start, tmp_path):
    # OpenSSL by itself finds only files that are named by a hash.
    (tmp_path / "cas").mkdir()
    (tmp_path / "cas" / "ca.pem").symlink_to(trust()["ssl.cacertfile"])
    environment = {"SSL_CERT_DIR": str(tmp_path / "cas")}
    connector = settings(cluster(tls=True)) | {"ssl.enable": True}
    producer(lambda text: start(environment=environment, text=text), connector).connected()


def test_a_record_goes_through_a_rule_to_a_device_and_is_committed_when_it_is_durable(cluster, start):
    kafka = cluster()
    kafka.produce("commands", b"before the group", key=b"lamp")
    bridge = Bridge(start, example("Kafka consumer"), "kafka_consumer", settings(kafka)).connected()
    session = {"clean": False, "props": {"session_expiry": 600}}
    device = bridge.broker.client("lamp", **session)
    device.subscribe(("devices/lamp/commands", 1))
    device.disconnect()
    commands = [b"on", b"\x00\xff", b"off"]
    for command in commands:
        kafka.produce("commands", command, key=b"lamp")
    until(lambda: kafka.committed("commands", "skein-commands") == 4, "the offsets are committed", 30, pause=0.2)
    bridge.restart(settings(kafka))
    assert bridge.broker.client("lamp", **session).payloads(3) == commands
