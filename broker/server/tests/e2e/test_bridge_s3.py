"""The S3 action, with the guide's example, against MinIO."""

import csv
import io
import itertools
import json
import re

import pytest

from broker import HOST
from databases import SECRET
from targets import HOSTILE, Bridge, Minio, example

pytestmark = [pytest.mark.skein, pytest.mark.integration]
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def running():
    server = Minio()
    yield server
    server.remove()


@pytest.fixture
def minio(running) -> Minio:
    if not running.process:
        running.start()
    return running


@pytest.fixture
def bucket(minio) -> str:
    name = f"readings-{next(NUMBERS)}"
    minio.signed("PUT", f"/{name}")
    return name


def settings(minio: Minio, secret: str = SECRET) -> dict:
    return {"host": HOST, "port": minio.port, "secret_access_key": secret}


def uploader(start, connector: dict, **parameters) -> Bridge:
    return Bridge(start, example("S3"), "s3", connector, {"parameters": parameters})


def lines(objects: dict[str, bytes]) -> list[list]:
    """The temperatures in each object of JSON Lines."""
    return sorted([json.loads(line)["temp"] for line in content.splitlines()] for content in objects.values())


def test_csv_keeps_hostile_text_as_data(minio, bucket, start):
    bridge = uploader(start, settings(minio), bucket=bucket, aggregation={"max_records": len(HOSTILE)})
    bridge.publish(range(len(HOSTILE)), HOSTILE)
    bridge.finishes(len(HOSTILE))
    ((key, content),) = minio.objects(bucket).items()
    assert re.fullmatch(r"readings/[^/$]+/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ_\d+\.csv", key)
    rows = [["c1", str(temp), note] for temp, note in enumerate(HOSTILE)]
    assert list(csv.reader(io.StringIO(content.decode(), newline=""))) == [["clientid", "temp", "note"], *rows]


def test_objects_are_rolled_by_size_and_by_time(minio, bucket, start):
    aggregation = {"max_bytes": "2500B", "time_interval": "2s"}
    bridge = uploader(start, settings(minio), bucket=bucket, container={"type": "json_lines"}, aggregation=aggregation)
    bridge.publish(range(5), ["x" * 1000] * 5)
    bridge.finishes(5)
    objects = lines(minio.objects(bucket))
    assert [*itertools.chain(*objects)] == list(range(5))
    assert max(map(len, objects)) == 2


def test_a_key_stays_in_its_bucket_and_a_rejected_one_fails_alone(minio, bucket, start):
    bridge = uploader(start, settings(minio), mode="direct", bucket=bucket, key="in/${note}", content="${temp}")
    bridge.publish(range(4), ["a b?c=d#e%2F+ü", "../../other/x", "x" * 300, "last"])
    bridge.finishes(2, failed=2)
    assert minio.objects(bucket) == {"in/a b?c=d#e%2F+ü": b"0", "in/last": b"3"}


def test_a_wrong_key_a_missing_bucket_and_an_outage_lose_nothing(minio, start):
    parameters = {"bucket": "later", "container": {"type": "json_lines"}, "aggregation": {"max_records": 2}}
    bridge = uploader(start, settings(minio, "not the secret"), **parameters)
    bridge.publish([1, 2, 3])
    bridge.reports("SignatureDoesNotMatch", "connectors")
    bridge.restart(settings(minio))
    bridge.reports("The specified bucket does not exist")
    minio.signed("PUT", "/later")
    bridge.finishes(2)
    minio.stop()
    bridge.publish([4])
    bridge.disconnected()
    minio.start()
    bridge.finishes(4)
    assert lines(minio.objects("later")) == [[1, 2], [3, 4]]


def test_an_upload_with_object_lock_has_its_checksum(minio, start):
    minio.signed("PUT", "/locked", "x-amz-bucket-object-lock-enabled: true")
    lock = {"x-amz-object-lock-legal-hold": "ON"}
    bridge = uploader(start, settings(minio), mode="direct", bucket="locked", key="k", content="${temp}", headers=lock)
    bridge.publish([1])
    bridge.finishes(1)
    assert minio.objects("locked") == {"k": b"1"}
