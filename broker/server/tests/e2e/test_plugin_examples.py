"""The Rust SDK: the guide's way from `skein plugins new` to a running plugin, and every example."""

import json
import os
import re
import shutil
import subprocess

import pytest

from bridges import ok, republish, rule
from broker import HOST, binary, until
from plugins import subscriber
from test_api import run
from transports import ROOT

pytestmark = [pytest.mark.skein, pytest.mark.integration, pytest.mark.slow]

GUIDE = ROOT / "broker/docs/guide/plugins.md"


def shell(script: str, folder) -> str:
    """Runs `script` with the toolchain for WebAssembly, and returns what it prints."""
    toolchain = os.environ.get("WASM_TOOLCHAIN")
    assert toolchain, "WASM_TOOLCHAIN must name a folder with a cargo that can build for wasm32-unknown-unknown"
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("CARGO_", "RUST"))}
    environment["PATH"] = f"{toolchain}:{environment['PATH']}"
    ran = subprocess.run(
        ["bash", "-ec", script], cwd=folder, env=environment, capture_output=True, text=True, timeout=200, check=False
    )
    assert ran.returncode == 0 and "warning" not in ran.stderr, ran.stderr
    return ran.stdout


def install(broker, name: str, source=None):
    """Builds an example, or `source` with the manifest of the template, in a new project."""
    assert broker.cli("plugins", "new", name).returncode == 0
    project = broker.folder / name
    if source:
        (project / "src/lib.rs").write_text(source[0])
        (project / "plugin.json").write_text(json.dumps({"name": name, "version": "0.1.0", "abi": 1} | source[1]))
    else:
        shutil.copytree(ROOT / "broker/plugins/sdk/examples" / name, project, dirs_exist_ok=True)
        (project / "plugin.rs").replace(project / "src/lib.rs")
    shell(f"cargo build --release && {binary()} plugins pack", project)
    run(broker, "plugins", "install", f"{name}/{name}-0.1.0.tar.gz")


def test_the_guide_leads_from_the_template_to_a_running_plugin(broker):
    config = f"--config {broker.config_file()}"
    aliases = f"""
        skein() {{ case $2 in new | pack) {binary()} "$@" ;; *) {binary()} "$@" {config} ;; esac; }}
        mosquitto_sub() {{ command mosquitto_sub -h {HOST} -p {broker.port} -W 15 "$@"; }}
        mosquitto_pub() {{ command mosquitto_pub -h {HOST} -p {broker.port} "$@"; }}
        sleep() {{ until skein subscriptions list | grep -q sensors; do command sleep 0.05; done; }}
    """
    script, expected, source = (
        re.search(rf"```{language}\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1] for language in ["sh", "text", "rust"]
    )
    printed = shell(aliases + script, broker.folder)
    assert re.sub("SHA-256 .*", "", printed) == re.sub("SHA-256 .*", "", expected)
    assert (broker.folder / "readings/src/lib.rs").read_text().endswith(source)


def test_the_authenticator_confines_devices(broker):
    broker.expect_log("config_refused")
    install(broker, "authenticator")
    refused = broker.cli("plugins", "start", "authenticator", "--config", str(broker.config_file()))
    assert (refused.returncode, "secret" in refused.stderr) == (1, True)
    run(broker, "plugins", "configure", "authenticator", "secret=12345678")
    run(broker, "plugins", "start", "authenticator")
    broker.dial().connect("d1", 0x87, user="device", password="wrong")
    broker.dial().connect("d" * 65_000, 0x87, user="device", password="12345678")
    assert ok(broker, "GET", "/plugins/authenticator")["metrics"]["failures"] == 0
    device = broker.client("d1", user="device", password="12345678")
    assert device.subscribe("devices/d1/#", "devices/d2/#").codes == [0, 0x87]


def test_the_meter_decodes_its_frames_in_a_rule(broker):
    install(broker, "meter")
    run(broker, "plugins", "start", "meter")
    rule(broker, "SELECT plugin_call('decode_meter', payload) AS m FROM \"meters/+\"", republish("out", payload="${.}"))
    client = subscriber(broker, "out")
    for frame in ["00", "0007000003e8fe"]:
        client.publish("meters/7", bytes.fromhex(frame))
    assert json.loads(client.message().payload) == {"m": {"id": 7, "wh": 1000, "temp": -2}}
    until(lambda: "expected 7 bytes, found 1" in str(ok(broker, "GET", "/rules/r/errors")), "the rule has the error")


OTHER_HOOKS = """
use skein_plugin::*;

fn start() -> Result<(), String> {
    log(Level::Info, &format!("started with {}", config()));
    Ok(())
}

fn on_publish(message: &Message) -> Publish {
    assert!(message.payload() != b"panic", "on purpose");
    let payload = format!("{} {} {} {}", message.client_id(), message.peer_host(), message.qos(), message.retain());
    Publish::Replace { topic: message.topic() + "/seen", payload: payload.into(), retain: true }
}

fn on_subscribe(request: &Request) -> Access {
    if request.qos() == 2 { Access::Deny } else { Access::Continue }
}

fn on_event(event: &Event) {
    assert!(publish(&event.name(), event.json().as_bytes(), 1, false));
}

hooks! { start: start, publish: on_publish, subscribe: on_subscribe, event: on_event }
"""


def test_the_other_hooks_of_the_sdk_work_and_a_panic_is_reported(broker):
    hooks = {"publish": ["t"], "subscribe": True, "events": ["client.connected"]}
    install(broker, "others", (OTHER_HOOKS, {"hooks": hooks}))
    client = subscriber(broker)
    run(broker, "plugins", "start", "others")
    publisher = broker.client("p")
    assert client.message().topic == "client.connected"
    assert (publisher.subscribe(("x", 2)).codes, publisher.publish("t", "panic", 1).code) == ([0x87], 0x83)
    publisher.publish("t", "x", 1)
    assert subscriber(broker, "t/seen", "late").message().payload == f"p {HOST} 1 false".encode()
    until(lambda: "on purpose" in str(ok(broker, "GET", "/plugins")), "the panic's message is shown")
    assert "started with" in broker.log()
