"""The Helm chart and the Compose file. Their tools render them, and brokers run with the result as local processes."""

import json
import os
import shutil
import subprocess
import urllib.error
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from broker import Broker, binary, free_port, until
from confine import confine
from replicated import PEER_WARNINGS, collect, connected, start_all, status, store_session, wait_until_settled
from test_installed import serves
from transports import ROOT

pytestmark = [pytest.mark.skein, pytest.mark.management]
PACKAGE = ROOT / "broker/server/package"
CHART = PACKAGE / "helm"
ZONE = "metadata.labels['topology.kubernetes.io/zone']"
ALICE = {"user": "alice", "password": b"open sesame"}


def tool_path(folder, name):
    program = shutil.which(name, path=f"{os.environ.get('TOOLS', '')}/{folder}/bin:{os.environ['PATH']}")
    return program or pytest.skip(f"there is no {name}, and was no micromamba to install it with")


def tool(folder, name, tmp_path, *arguments, code=0):
    """The output of a tool, or its errors if it is to fail. It is given no cluster and no daemon."""
    program = tool_path(folder, name)
    environment = {"HOME": str(tmp_path), "KUBECONFIG": os.devnull, "DOCKER_HOST": f"unix://{tmp_path}/none"}
    ran = subprocess.run(
        [program, *arguments], check=False, capture_output=True, text=True, timeout=60, env=environment
    )
    assert ran.returncode == code, ran.stdout + ran.stderr
    return ran.stderr if code else ran.stdout


def render(tmp_path, *options):
    text = tool("helm", "helm", tmp_path, "template", "skein", CHART, "--namespace", "iot", *options)
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(text)}


def config_of(objects):
    """The file that the pods mount."""
    volumes = objects["StatefulSet", "skein"]["spec"]["template"]["spec"]["volumes"]
    (name,) = [each["configMap"]["name"] for each in volumes if each["name"] == "config"]
    return objects["ConfigMap", name]["data"]["skein.conf"]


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
    tool("helm", "helm", tmp_path, "lint", "--strict", CHART)
    values = "evacuation.timeout=2000000,extraEnv[0].name=A,extraEnv[0].value=b"
    objects = render(tmp_path, "--set", values)
    stateful = objects["StatefulSet", "skein"]["spec"]
    assert stateful["podManagementPolicy"] == "Parallel"
    assert objects["PodDisruptionBudget", "skein"]["spec"]["maxUnavailable"] == 1
    discovery = objects["Service", stateful["serviceName"]]["spec"]
    assert discovery["clusterIP"] == "None" and discovery["publishNotReadyAddresses"]
    assert discovery["selector"].items() <= stateful["template"]["metadata"]["labels"].items()
    config = config_of(objects)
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


def test_missing_values_leave_the_chart_unprivileged(tmp_path):
    """`helm upgrade --reuse-values` lacks every value that the installed chart did not have."""
    added = "podSecurityContext securityContext ingress serviceMonitor commonLabels podLabels topologySpreadConstraints"
    assert render(tmp_path, "--set", ",".join(f"{name}=null" for name in added.split())) == render(tmp_path)


def test_labels_do_not_change_immutable_fields(tmp_path):
    labels = json.dumps({"team": "iot", "app.kubernetes.io/name": "other"})
    objects = render(tmp_path, "--set-json", f"commonLabels={labels},podLabels={labels}")
    assert all(each["metadata"]["labels"]["team"] == "iot" for each in objects.values())
    stateful, default = objects["StatefulSet", "skein"]["spec"], render(tmp_path)["StatefulSet", "skein"]["spec"]
    assert stateful["selector"]["matchLabels"].items() <= stateful.pop("template")["metadata"]["labels"].items()
    assert stateful.items() <= default.items()


def test_the_chart_watches_files_unless_that_is_turned_off(tmp_path):
    variable = {"name": "SKEIN__AUTHENTICATION_SETTINGS__WATCH_FILES", "value": "true"}
    for options in ([], ["--set", "watchFiles=false"]):
        pod = render(tmp_path, *options)["StatefulSet", "skein"]["spec"]["template"]["spec"]
        assert (variable in pod["containers"][0]["env"]) == (not options)


@pytest.mark.parametrize("removed, is_set", [("requests", False), ("limits.cpu", True), ("limits", True)])
def test_a_pod_without_a_cpu_limit_is_told_its_request(tmp_path, removed, is_set):
    pod = render(tmp_path, "--set", f"resources.{removed}=null")["StatefulSet", "skein"]["spec"]["template"]["spec"]
    request = {"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1"}}
    assert ({"name": "SKEIN_CPU_REQUEST", "valueFrom": request} in pod["containers"][0]["env"]) == is_set


@pytest.mark.parametrize("version, field", [("1.34.3", "spec.nodeName"), ("1.35.0-vendor.1", ZONE)])
def test_the_rack_is_the_zone_where_kubernetes_labels_pods_with_it(tmp_path, version, field):
    pod = render(tmp_path, "--kube-version", version)["StatefulSet", "skein"]["spec"]["template"]["spec"]
    assert {"name": "SKEIN__NODE__RACK", "valueFrom": {"fieldRef": {"fieldPath": field}}} in pod["containers"][0]["env"]


@pytest.mark.parametrize(
    "value, named",
    [
        ("replicas=5", "replicas"),
        ("evacuation.enable=true", "enable"),
        ("replicaCount=three", "replicaCount"),
        ("updateStrategy=Recreate", "updateStrategy"),
        ("service.externalTrafficPolicy=local", "externalTrafficPolicy"),
        ("ingress.enabled=true", "ingress.host"),
    ],
)
def test_the_chart_refuses_a_wrong_value(tmp_path, value, named):
    assert named in tool("helm", "helm", tmp_path, "template", CHART, "--set", value, code=1)


class Pods:
    """Local brokers with the chart's configuration, variables and hook, in two zones."""

    def __init__(self, tmp_path, node, count, values):
        objects = render(tmp_path, "--kube-version", "1.35.0", "--set", values)
        (self.container,) = objects["StatefulSet", "skein"]["spec"]["template"]["spec"]["containers"]
        config = config_of(objects)
        self.port = free_port()
        self.addresses = {number: f"127.0.0.{number + 1}" for number in range(count)}
        self.all = [node(config, self.variables(number, address)) for number, address in self.addresses.items()]
        start_all(self.all)
        wait_until_settled(self.all)
        add_alice(self.all[0])
        until(lambda: all(map(has_alice, self.all)), "the user is replicated")
        self.sessions = [store_session(self.all[0], f"absent-{number}", ("a", 1), **ALICE) for number in range(6)]

    def variables(self, number, address):
        """The seeds are what the name of the headless Service resolves to: the current address of each pod."""
        self.addresses[number] = address
        fields = {"metadata.name": f"skein-{number}", "status.podIP": address, ZONE: f"zone-{number % 2}"}
        references = [each for each in self.container["env"] if "valueFrom" in each]
        return {each["name"]: fields[each["valueFrom"]["fieldRef"]["fieldPath"]] for each in references} | {
            "SKEIN__CLUSTER__BIND": f"{address}:{self.port}",
            "SKEIN__CLUSTER__SEEDS": json.dumps([f"{each}:{self.port}" for each in self.addresses.values()]),
        }

    def run_hook(self, pod):
        hook = self.container["lifecycle"]["preStop"]["exec"]["command"][1:]
        # Only the chart's own variables: the others stand in for the pod's file, which the hook must not need.
        names = {each["name"] for each in self.container["env"]}
        environment = os.environ | {name: value for name, value in pod.environment.items() if name in names}
        return subprocess.run([binary(), *hook], env=environment, check=False, capture_output=True, text=True)

    def scale_down(self, count):
        """Ends the surplus pods together, as the policy `Parallel` does. Returns the errors of their hooks."""

        def end(pod):
            ran = self.run_hook(pod)
            pod.stop()
            return ran.stderr if ran.returncode else ""

        with ThreadPoolExecutor() as pool:
            return "".join(pool.map(end, self.all[count:]))


@pytest.mark.cluster
@pytest.mark.parametrize(
    "count, evacuates",
    [(3, False), pytest.param(3, True, marks=pytest.mark.slow), pytest.param(2, True, marks=pytest.mark.slow)],
)
def test_a_rolling_update_with_the_chart_keeps_sessions(tmp_path, node, count, evacuates):
    pods = Pods(tmp_path, node, count, "evacuation.wait=0" if evacuates else "evacuation.enabled=false")
    container = pods.container
    assert ("lifecycle" in container) == evacuates
    for number, pod in enumerate(pods.all):
        assert [probe(pod, container, name) for name in ("startupProbe", "readinessProbe")] == [200, 200]
        if evacuates:
            # Kubernetes may call a hook more than once.
            for _ in range(2):
                ran = pods.run_hook(pod)
                assert ran.returncode == 0, ran.stderr
            assert pod.counter("sessions.count") == 0
            assert [probe(pod, container, name) for name in ("livenessProbe", "readinessProbe")] == [200, 503]
        pod.stop()
        assert pods.all[number - 1].client("publisher", **ALICE).publish("a", str(number), 1).code == 0
        # A pod returns with its volume and another address. The next one stops as soon as it is ready.
        pod.environment |= pods.variables(number, f"127.0.0.{number + 11}")
        pod.start()
    for name in pods.sessions:
        assert collect(pods.all[-1], name, count, **ALICE) == [str(number) for number in range(count)]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize("before, after", [(3, 1), (5, 3)])
def test_scaling_down_with_the_chart_hands_over_data_and_votes(tmp_path, node, before, after):
    pods = Pods(tmp_path, node, before, "evacuation.wait=1,evacuation.timeout=40")
    first = pods.all[0]
    assert {each["rack"] for each in status(first)["partitions"]["nodes"]} == {"zone-0", "zone-1"}
    assert first.client("publisher", **ALICE).publish("a", "before", 1).code == 0
    assert pods.scale_down(after) == ""
    if after == 3:
        # The disruption budget allows this, and two of five voters would be no majority.
        pods.all[2].stop()
    assert first.client("publisher", **ALICE).publish("a", "after", 1).code == 0
    for name in pods.sessions:
        assert collect(first, name, 2, **ALICE) == ["before", "after"]


@pytest.mark.slow
@pytest.mark.cluster
def test_scaling_to_zero_with_the_chart_keeps_sessions(tmp_path, node):
    pods = Pods(tmp_path, node, 3, "evacuation.wait=1,evacuation.timeout=8")
    assert pods.all[0].client("publisher", **ALICE).publish("a", "before", 1).code == 0
    pods.scale_down(0)
    start_all(pods.all)
    for name in pods.sessions:
        assert collect(pods.all[0], name, 1, **ALICE) == ["before"]


@pytest.mark.variant
@pytest.mark.cluster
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


@pytest.mark.variant
@pytest.mark.cluster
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
