"""An archive is verified in bounded memory, whatever its frames claim."""

import base64
import http.client
import re
from contextlib import closing
from pathlib import Path

import pytest

from bridges import ok
from broker import HOST
from test_persistence import again

pytestmark = [pytest.mark.skein, pytest.mark.storage]
HEADER_BYTES = 36
CLAIMED_BYTES = 128 << 20


def upload(broker, name, content):
    key = base64.b64encode((broker.folder / "data/api.key").read_bytes().strip()).decode()
    with closing(http.client.HTTPConnection(HOST, broker.api_port, timeout=60)) as connection:
        connection.request("POST", f"/api/v5/data/files?filename={name}", content, {"Authorization": f"Basic {key}"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def export(broker):
    return broker.folder / "data/archives" / ok(broker, "POST", "/data/export")["filename"]


def peak_bytes(broker):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) << 10


def test_a_wrong_frame_length_costs_no_memory_at_upload_or_restore(broker):
    path = export(broker)
    damaged = path.read_bytes()[:HEADER_BYTES] + CLAIMED_BYTES.to_bytes(4) + bytes(CLAIMED_BYTES)
    bound = peak_bytes(broker) + CLAIMED_BYTES // 2
    status, message = upload(broker, "damaged", damaged)
    assert status == 400 and "checksum of frame 1" in message
    assert peak_bytes(broker) < bound
    # As if it were damaged after its restore was confirmed.
    (broker.folder / "data/import.skein").write_bytes(damaged)
    broker.expect_log("archive_refused")
    again(broker, False)
    assert "checksum of frame 1" in broker.log()
    assert peak_bytes(broker) < bound


@pytest.mark.config({"mqtt.max_packet_size": "4MB"})
def test_a_large_record_is_verified_to_its_end(broker):
    client = broker.client("s", clean=False, props={"session_expiry": 300})
    client.subscribe(("a", 1))
    client.disconnect()
    assert broker.client("p").publish("a", bytes(3 << 20) + b"the end", 1).code == 0
    archive = export(broker).read_bytes()
    assert upload(broker, "intact", archive)[0] == 201
    assert "checksum" in upload(broker, "changed", archive.replace(b"the end", b"The end"))[1]
    assert "truncated" in upload(broker, "cut", archive[: archive.index(b"the end")])[1]
