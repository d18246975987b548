"""The Helm chart and the Compose file. Their tools render them, and brokers run with the result as local processes."""

import json
import os
import shutil
import subprocess
import urllib.error

import pytest
import yaml

from broker import Broker, binary, free_port, until
from confine import confine
from replicated import PEER_WARNINGS, collect, connected, start_all, store_session, wait_until_settled
from test_installed import serves
from transports import ROOT

pytestmark = pytest.mark.skein
PACKAGE = ROOT / "broker/server/package"
ALICE = {"user": "alice", "password": b"open sesame"}


def tool(folder, name, tmp_path, *arguments):
    """The output of a tool, which is given no cluster and no daemon."""
    program = shutil.which(name, path=f"{os.environ.get('TOOLS', '')}/{folder}/bin:{os.environ['PATH']}")
    if not program:
        pytest.skip(f"there is no {name}, and was no micromamba to install it with")
    environment = {"HOME": str(tmp_path), "KUBECONFIG": os.devnull, "DOCKER_HOST": f"unix://{tmp_path}/none"}
    ran = subprocess.run(
        [program, *arguments], check=False, capture_output=True, text=True, timeout=60, env=environment
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def render(tmp_path, *options):
    text = tool("helm", "helm", tmp_path, "template", "skein", PACKAGE / "helm", "--namespace", "iot", *options)
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(text)}


@pytest.fixture
def node(tmp_path):
    """Makes brokers under Docker's seccomp rules, from a configuration file and variables. They bind loopback only."""
    made = []
    key = tmp_path / "cluster.key"
    subprocess.run([binary(), "cluster", "keygen", key], check=True, capture_output=True)

    def one(text, variables):
        folder = tmp_path / variables["SKEIN__NODE__NAME"]
        folder.mkdir()
        broker = Broker(folder, text=text)
        broker.environment = variables | {
            "SKEIN__NODE__DATA_DIR": str(folder / "data"),
            "SKEIN__CLUSTER__KEY_FILE": str(key),
            "SKEIN__CLUSTER__JOIN_WAIT": "1s",
            "SKEIN__LISTENERS__TCP__DEFAULT__BIND": broker.settings["listeners.tcp.default.bind"],
            "SKEIN__API__BIND": broker.settings["api.bind"],
        }
        broker.expect_log(f"io_uring_unavailable|{PEER_WARNINGS}")
        made.append(confine(broker, "--docker"))
        return broker

    yield one
    try:
        for broker in made:
            broker.stop()
    finally:
        for broker in made:
            broker.kill()


def add_alice(broker):
    command = [binary(), "users", "add", "alice", "--config", broker.config_file()]
    environment = os.environ | broker.environment
    subprocess.run(command, input=ALICE["password"], env=environment, check=True, capture_output=True, timeout=20)


def has_alice(broker):
    return "alice" in broker.cli("users", "list", environment=broker.environment).stdout


def probe(broker, container, name):
    try:
        broker.ask("GET", container[name]["httpGet"]["path"], key="")
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def test_the_chart_is_valid_and_unprivileged(tmp_path):
    tool("helm", "helm", tmp_path, "lint", "--strict", PACKAGE / "helm")
    values = "evacuation.enabled=true,evacuation.timeout=2000000,extraEnv[0].name=A,extraEnv[0].value=b"
    objects = render(tmp_path, "--set", values)
    stateful = objects["StatefulSet", "skein"]["spec"]
    assert stateful["podManagementPolicy"] == "Parallel"
    assert objects["PodDisruptionBudget", "skein"]["spec"]["maxUnavailable"] == 1
    discovery = objects["Service", stateful["serviceName"]]["spec"]
    assert discovery["clusterIP"] == "None" and discovery["publishNotReadyAddresses"]
    assert discovery["selector"].items() <= stateful["template"]["metadata"]["labels"].items()
    config = objects["ConfigMap", "skein"]["data"]["skein.conf"]
    assert f'"{stateful["serviceName"]}.iot.svc.cluster.local:7946"' in config
    pod = stateful["template"]["spec"]
    (container,) = pod["containers"]
    assert container["image"] == "skein:" + subprocess.check_output([binary(), "--version"], text=True).split()[1]
    assert {"name": "A", "value": "b"} in container["env"]
    assert "--timeout=2000000" in container["lifecycle"]["preStop"]["exec"]["command"]
    assert pod["terminationGracePeriodSeconds"] > 2_000_000
    assert pod["securityContext"]["runAsNonRoot"] and container["securityContext"]["capabilities"] == {"drop": ["ALL"]}
    volumes = [each["name"] for each in pod["volumes"]] + [stateful["volumeClaimTemplates"][0]["metadata"]["name"]]
    assert sorted(volumes) == sorted(each["name"] for each in container["volumeMounts"])


@pytest.mark.parametrize("count, evacuates", [(3, False), (2, True)])
def test_a_rolling_update_with_the_chart_keeps_sessions(tmp_path, node, count, evacuates):
    objects = render(tmp_path, "--set", "evacuation.wait=0" + ",evacuation.enabled=true" * evacuates)
    (container,) = objects["StatefulSet", "skein"]["spec"]["template"]["spec"]["containers"]
    config = objects["ConfigMap", "skein"]["data"]["skein.conf"]
    port = free_port()

    def variables(number, address):
        fields = {"metadata.name": f"skein-{number}", "status.podIP": address, "spec.nodeName": f"machine-{number}"}
        references = [each for each in container["env"] if "valueFrom" in each]
        return {each["name"]: fields[each["valueFrom"]["fieldRef"]["fieldPath"]] for each in references} | {
            "SKEIN__CLUSTER__BIND": f"{address}:{port}",
            "SKEIN__CLUSTER__SEEDS": json.dumps([f"127.0.0.{last}:{port}" for last in (1, 2, 3, 11, 12)]),
        }

    def run_hook(pod):
        hook = container["lifecycle"]["preStop"]["exec"]["command"][1:]
        arguments = [word.replace("/etc/skein/skein.conf", str(pod.config_file())) for word in hook]
        # Kubernetes may call a hook more than once.
        for _ in range(2):
            ran = pod.cli(*arguments, environment=pod.environment)
            assert ran.returncode == 0, ran.stderr
        assert pod.counter("sessions.count") == 0
        assert [probe(pod, container, name) for name in ("livenessProbe", "readinessProbe")] == [200, 503]

    pods = [node(config, variables(number, f"127.0.0.{number + 1}")) for number in range(count)]
    start_all(pods)
    wait_until_settled(pods)
    add_alice(pods[0])
    until(lambda: all(map(has_alice, pods)), "the user is replicated")
    names = [store_session(pods[0], f"absent-{number}", ("a", 1), **ALICE) for number in range(6)]
    assert ("lifecycle" in container) == evacuates
    for number, pod in enumerate(pods):
        assert [probe(pod, container, name) for name in ("startupProbe", "readinessProbe")] == [200, 200]
        if evacuates:
            run_hook(pod)
        pod.stop()
        assert pods[number - 1].client("publisher", **ALICE).publish("a", str(number), 1).code == 0
        # A pod returns with its volume and another address. The next one stops as soon as it is ready.
        pod.environment |= variables(number, f"127.0.0.{number + 11}")
        pod.start()
    for name in names:
        assert collect(pods[-1], name, count, **ALICE) == [str(number) for number in range(count)]


def test_waiting_for_an_evacuation_ends_at_the_timeout(node):
    port = free_port()
    seeds = {"SKEIN__CLUSTER__SEEDS": f"127.0.0.1:{port}"}

    def start(number):
        own = {"SKEIN__NODE__NAME": f"n{number}", "SKEIN__CLUSTER__BIND": f"127.0.0.{number}:{port}"}
        return node("", seeds | own).start()

    def evacuate(broker):
        return broker.cli("cluster", "evacuate", "--until-done", "--timeout", "0", environment=broker.environment)

    first = start(1)
    alone = evacuate(first)
    assert alone.returncode == 1 and "no other node" in alone.stderr
    second = start(2)
    until(lambda: connected(first) == connected(second) == 1, "the nodes are connected")
    late = evacuate(first)
    assert late.returncode == 1 and "not done after 0 seconds" in late.stderr


def test_the_nodes_of_the_compose_file_form_a_cluster(tmp_path, node):
    text = tool("compose", "docker-compose", tmp_path, "--file", PACKAGE / "compose.yaml", "config")
    services = yaml.safe_load(text)["services"]
    port = free_port()

    def resolved(value):
        for number, name in enumerate(services, 1):
            value = value.replace(f"{name}:7946", f"127.0.0.{number}:{port}")
        return value

    nodes = []
    for service in services.values():
        variables = {name: resolved(value) for name, value in service["environment"].items()}
        folder = os.path.dirname(variables["SKEIN__CLUSTER__KEY_FILE"])
        assert {folder, "/var/lib/skein"} == {volume["target"] for volume in service["volumes"]}
        nodes.append(node((PACKAGE / "container.conf").read_text(), variables))
    start_all(nodes)
    wait_until_settled(nodes)
    add_alice(nodes[0])
    until(lambda: all(map(has_alice, nodes)), "the user is replicated")
    serves(nodes[2], **ALICE)
    nodes[2].dial().connect("stranger", code=0x87)
