"""The OpenAPI document is valid, and a client that is generated from it works."""

import base64
import importlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from broker import HOST

pytestmark = [pytest.mark.skein, pytest.mark.management]


def run(folder, module, *arguments):
    command = [sys.executable, "-m", module, *arguments]
    ran = subprocess.run(command, check=False, capture_output=True, text=True, cwd=folder, timeout=120)
    assert ran.returncode == 0, ran.stdout[-5000:] + ran.stderr[-5000:]


def test_a_generated_client_enrols_a_device_and_sends_a_command(broker, tmp_path, monkeypatch):
    (tmp_path / "api.json").write_text(broker.get("/api/v5/openapi.json"))
    (tmp_path / "generator.json").write_text('{"post_hooks": []}')
    run(tmp_path, "openapi_spec_validator", "api.json")
    options = ("--path=api.json", "--config=generator.json", "--meta=none", "--output-path=generated")
    run(tmp_path, "openapi_python_client", "generate", *options)
    monkeypatch.syspath_prepend(tmp_path)
    generated, models, enrol, request = (
        importlib.import_module(f"generated{name}")
        for name in ("", ".models", ".api.devices.enrol_devices", ".api.publish.send_request")
    )
    key = base64.b64encode((broker.folder / "data" / "api.key").read_bytes().strip()).decode()
    address = f"http://{HOST}:{broker.api_port}/api/v5"
    with generated.AuthenticatedClient(address, token=key, prefix="Basic", httpx_args={"trust_env": False}) as client:
        [enrolled] = enrol.sync(client=client, body=models.Enrolment(ids=["lamp"]), idempotency_key="k").data
        device = broker.client(enrolled.clientid, user=enrolled.username, password=enrolled.password.encode())
        device.subscribe(("lamp/commands", 1))
        with ThreadPoolExecutor() as pool:
            body = models.RequestMessage(topic="lamp/commands", payload="on")
            reply = pool.submit(request.sync, client=client, body=body)
            command = device.message()
            device.publish(dict(command.props)["response_topic"], command.payload + b" done")
            assert reply.result().payload == "on done"
