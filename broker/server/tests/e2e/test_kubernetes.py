"""The Helm chart on a real Kubernetes control plane. There is no kubelet, so pods are scheduled but never run."""

import collections
import contextlib
import json
import re
import secrets
import subprocess

import pytest
import requests

from broker import HOST, free_port, until
from test_containers import CHART, ZONE, tool_path
from transports import ROOT, certificates

pytestmark = [pytest.mark.skein, pytest.mark.slow]
ZONES = {"a-1": "a", "a-2": "a", "a-3": "a", "a-4": "a", "b-1": "b", "c-1": "c"}
# For a busy machine.
START_S = 120


class Kubernetes:
    """A client of the API server, with all rights."""

    def __init__(self, folder):
        self.folder, self.port, self.token = folder, free_port(), secrets.token_hex()
        self.url, self.authority = f"https://{HOST}:{self.port}", str(certificates() / "ca.pem")
        self.config = folder / "kubeconfig"
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": self.authority}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.write_text(json.dumps(config))
        self.config.chmod(0o600)

    def request(self, path, body=None, method=None):
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"Bearer {self.token}"
            method = method or ("GET" if body is None else "POST")
            if method == "PATCH":
                session.headers["Content-Type"] = "application/merge-patch+json"
            return session.request(method, self.url + path, json=body, verify=self.authority, timeout=30)

    def call(self, path, body=None, method=None):
        response = self.request(path, body, method)
        assert response.ok, response.text
        return response.json()

    def is_ready(self):
        with contextlib.suppress(requests.ConnectionError):
            return self.request("/readyz").ok
        return False


class Release:
    """The release `skein` in a namespace that enforces the restricted Pod Security Standard."""

    def __init__(self, kubernetes, namespace):
        self.kubernetes, self.namespace = kubernetes, namespace
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        kubernetes.call("/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})

    def helm(self, command, chart, *options, code=0):
        ran = subprocess.run(
            [tool_path("helm", "helm"), command, "skein", chart, "--namespace", self.namespace, *options],
            env={"HOME": str(self.kubernetes.folder), "KUBECONFIG": str(self.kubernetes.config)},
            check=False,
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert ran.returncode == code, ran.stdout + ran.stderr
        return ran.stdout + ran.stderr

    def read(self, group, path):
        return self.kubernetes.call(f"/{group}/namespaces/{self.namespace}/{path}")

    def stateful_set(self):
        return self.read("apis/apps/v1", "statefulsets/skein")

    def scheduled_pods(self, count):
        def scheduled():
            pods = [pod for pod in self.read("api/v1", "pods")["items"] if "nodeName" in pod["spec"]]
            return len(pods) == count and pods

        return until(scheduled, "the pods are scheduled", START_S, 0.5)

    def set_ready(self, *states):
        """Reports for each pod whether it is ready, as a kubelet does."""
        self.scheduled_pods(len(states))
        for number, is_ready in enumerate(states):
            condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
            status = {"status": {"phase": "Running", "conditions": [condition]}}
            self.kubernetes.call(f"/api/v1/namespaces/{self.namespace}/pods/skein-{number}/status", status, "PATCH")

    def stopping(self):
        pods = [pod["metadata"] for pod in self.read("api/v1", "pods")["items"]]
        return [pod["name"] for pod in pods if "deletionTimestamp" in pod]

    def replace(self, name):
        """Deletes a pod at once, and waits for its successor."""
        path = f"/api/v1/namespaces/{self.namespace}/pods/{name}"
        self.kubernetes.call(f"{path}?gracePeriodSeconds=0", method="DELETE")
        until(lambda: self.kubernetes.request(path).ok, "the pod is created again", START_S, 0.2)

    def config_of(self, name):
        (volume,) = [each for each in self.read("api/v1", f"pods/{name}")["spec"]["volumes"] if "configMap" in each]
        return self.read("api/v1", f"configmaps/{volume['configMap']['name']}")["data"]["skein.conf"]

    def identities(self):
        """What an upgrade must not replace."""
        objects = [self.stateful_set(), *self.read("api/v1", "services")["items"]]
        objects += self.read("api/v1", "persistentvolumeclaims")["items"]
        return {each["metadata"]["uid"] for each in objects}


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kubernetes")
    client, key = Kubernetes(folder), folder / "service-accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", key], check=True, capture_output=True)
    etcd, peers = f"http://{HOST}:{free_port()}", f"http://{HOST}:{free_port()}"
    (folder / "tokens").write_text(f"{client.token},test,test,system:masters\n")
    with contextlib.ExitStack() as stack:

        def spawn(package, name, *arguments):
            log = stack.enter_context(open(folder / f"{name}.log", "w"))
            command = [tool_path(package, name), *arguments]
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, env={}, stdout=log, stderr=log))
            stack.callback(process.kill)
            return process

        spawn(
            "etcd",
            "etcd",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )
        server = spawn(
            "kubernetes",
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--bind-address={HOST}",
            f"--advertise-address={HOST}",
            f"--secure-port={client.port}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificates() / 'server.pem'}",
            f"--tls-private-key-file={certificates() / 'server.key'}",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={client.url}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.0.0.0/24",
            # No kubelet would remove the taint of a new node.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        until(lambda: server.poll() or client.is_ready(), "the API server is ready", START_S, 0.5)
        assert server.poll() is None, (folder / "kube-apiserver.log").read_text()
        add_machines(client)
        options = [f"--kubeconfig={client.config}", "--secure-port=0", "--leader-elect=false"]
        controllers = "--controllers=statefulset,serviceaccount,persistentvolume-binder"
        spawn("kubernetes", "kube-controller-manager", *options, controllers)
        spawn("kubernetes", "kube-scheduler", *options)
        yield client


def add_machines(kubernetes):
    for name, zone in ZONES.items():
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        status = {"capacity": {"cpu": "64", "memory": "256Gi", "pods": "100"}}
        kubernetes.call("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
    for number in range(60):
        volume = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        kubernetes.call("/api/v1/persistentvolumes", {"metadata": {"name": f"volume-{number}"}, "spec": volume})


@pytest.fixture
def release(kubernetes):
    return Release(kubernetes, f"test-{secrets.token_hex(4)}")


@pytest.fixture(scope="module", params=re.findall(r"COMMIT=(\w+)", (ROOT / "scripts/previous-release").read_text()))
def previous_chart(request, tmp_path_factory):
    """The chart of an earlier release, from the git history."""
    commit = request.param
    folder = tmp_path_factory.mktemp("previous")
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", f"{commit}:{CHART.relative_to(ROOT)}"])
    subprocess.run(["tar", "--extract", "--directory", folder], input=archive, check=True)
    return folder


def pod_of(stateful_set):
    return stateful_set["spec"]["template"]["spec"]


def rack_field(stateful_set):
    (variable,) = [each for each in pod_of(stateful_set)["containers"][0]["env"] if each["name"] == "SKEIN__NODE__RACK"]
    return variable["valueFrom"]["fieldRef"]["fieldPath"]


def test_the_default_pods_are_admitted_and_spread_over_the_zones(release):
    release.helm("install", CHART, "--set", "replicaCount=6")
    zones = collections.Counter(ZONES[pod["spec"]["nodeName"]] for pod in release.scheduled_pods(6))
    assert zones == {"a": 2, "b": 2, "c": 2}
    release.helm("upgrade", CHART, "--set", "replicaCount=3")
    assert release.stateful_set()["spec"]["replicas"] == 3


@pytest.mark.parametrize("option", ["--reset-then-reuse-values", "--reuse-values"])
def test_an_installation_of_the_previous_release_is_upgraded_in_place(release, previous_chart, option):
    release.helm("install", previous_chart, "--set", "image.repository=registry.example.org/skein")
    release.scheduled_pods(3)
    identities, before, config = release.identities(), release.stateful_set(), release.config_of("skein-0")
    release.helm("upgrade", CHART, option, "--set", "commonLabels.team=iot,podLabels.tier=edge")
    after = release.stateful_set()
    assert release.identities() == identities
    assert release.config_of("skein-0") == config
    assert after["spec"]["template"]["metadata"]["labels"].items() >= {"team": "iot", "tier": "edge"}.items()
    assert rack_field(after) == rack_field(before)
    assert pod_of(after)["securityContext"] == pod_of(before)["securityContext"]
    assert pod_of(after)["containers"][0]["securityContext"] == pod_of(before)["containers"][0]["securityContext"]
    assert option == "--reuse-values" or "preStop" in pod_of(after)["containers"][0]["lifecycle"]


def test_an_upgrade_keeps_the_rack_field_unless_it_is_set(release):
    release.helm("install", CHART, "--set", f"replicaCount=0,rackField={ZONE}")
    release.helm("upgrade", CHART, "--set", "replicaCount=0")
    assert rack_field(release.stateful_set()) == ZONE
    release.helm("upgrade", CHART, "--set", "replicaCount=0,rackField=spec.nodeName")
    assert rack_field(release.stateful_set()) == "spec.nodeName"


def test_pods_without_the_hook_are_not_scaled_down_together(release):
    release.helm("install", CHART, "--set", "evacuation.enabled=false")
    release.scheduled_pods(3)
    refusal = release.helm("upgrade", CHART, "--set", "replicaCount=1", code=1)
    assert "upgrade with replicaCount=3 first" in refusal
    assert release.stateful_set()["spec"]["replicas"] == 3


def test_an_upgrade_stops_no_pod_while_a_lower_one_is_down(release):
    release.helm("install", CHART)
    release.set_ready(False, True, True)
    before = release.stateful_set()["metadata"]["generation"]
    for change in ("image.tag=next", "replicaCount=2"):
        assert "pod skein-0 is not ready" in release.helm("upgrade", CHART, "--set", change, code=1)
    release.helm("upgrade", CHART, "--set", "service.labels.team=iot")
    assert release.stateful_set()["metadata"]["generation"] == before

    release.helm("upgrade", CHART, "--set", "image.tag=next,updateStrategy=OnDelete")
    until(lambda: release.stateful_set()["status"]["observedGeneration"] > before, "the change is seen", START_S, 0.2)
    release.replace("skein-0")
    assert release.read("api/v1", "pods/skein-0")["spec"]["containers"][0]["image"] == "skein:next"
    assert "pod skein-0 is not ready" in release.helm("upgrade", CHART, "--set", "image.tag=next", code=1)
    assert release.stopping() == []
    release.set_ready(True, True, True)
    release.helm("upgrade", CHART, "--set", "image.tag=next")
    assert until(release.stopping, "the rollout begins", START_S, 0.2) == ["skein-2"]


def test_pods_are_not_replaced_and_removed_in_one_upgrade(release):
    release.helm("install", CHART)
    release.set_ready(True, True, True)
    refusal = release.helm("upgrade", CHART, "--set", "image.tag=next,replicaCount=2", code=1)
    assert "upgrade with replicaCount=3 first" in refusal
    release.helm("upgrade", CHART, "--set", "replicaCount=2")


@pytest.mark.parametrize("correction", [("upgrade", CHART, "--reset-values"), ("rollback", "1")], ids=lambda it: it[0])
def test_a_mistake_in_the_configuration_stops_only_the_highest_pod_and_is_undone(release, correction):
    release.helm("install", CHART)
    release.set_ready(True, True, True)
    valid = release.config_of("skein-0")
    release.helm("upgrade", CHART, "--set", "config=mqtt.misspelt = 1")
    assert until(release.stopping, "the rollout begins", START_S, 0.2) == ["skein-2"]
    release.replace("skein-2")
    release.replace("skein-0")
    release.set_ready(True, True, False)
    assert "misspelt" in release.config_of("skein-2")
    assert release.config_of("skein-0") == release.config_of("skein-1") == valid

    release.helm(*correction)
    assert until(release.stopping, "the broken pod stops", START_S, 0.2) == ["skein-2"]
    assert "misspelt" in release.config_of("skein-2"), "a ConfigMap stays while a pod mounts it"
    release.replace("skein-2")
    assert release.config_of("skein-2") == valid
    release.helm("upgrade", CHART, "--reset-values")
    assert len(release.read("api/v1", "configmaps")["items"]) == (2 if correction[0] == "rollback" else 1)


def test_the_optional_values_are_accepted(release, tmp_path):
    version = {"name": "v1", "served": True, "storage": True}
    version["schema"] = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    names = {"kind": "ServiceMonitor", "plural": "servicemonitors"}
    definition = {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": names, "versions": [version]}
    release.kubernetes.call(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        {"metadata": {"name": "servicemonitors.monitoring.coreos.com"}, "spec": definition},
    )
    until(lambda: release.kubernetes.request("/apis/monitoring.coreos.com/v1").ok, "the resource is defined")
    release.kubernetes.call(f"/api/v1/namespaces/{release.namespace}/serviceaccounts", {"metadata": {"name": "broker"}})
    release.kubernetes.call("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "high"}, "value": 9})
    service = {
        "type": "LoadBalancer",
        "externalTrafficPolicy": "Local",
        "loadBalancerClass": "example.org/balancer",
        "loadBalancerSourceRanges": ["192.0.2.0/24"],
    }
    values = {
        "service": service | {"labels": {"exposed": "true"}},
        "ingress": {"enabled": True, "className": "nginx", "host": "mqtt.example.org", "tlsSecret": "certificate"},
        "serviceMonitor": {"enabled": True, "interval": "15s", "apiKeySecret": "key", "labels": {"release": "watch"}},
        "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
        "serviceAccountName": "broker",
        "priorityClassName": "high",
        "topologySpreadConstraints": [
            {"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule"}
        ],
    }
    (tmp_path / "values.json").write_text(json.dumps(values))
    release.helm("install", CHART, "--values", tmp_path / "values.json")
    pods = [pod["spec"] for pod in release.scheduled_pods(3)]
    assert {ZONES[pod["nodeName"]] for pod in pods} == {"a", "b", "c"}
    assert (pods[0]["serviceAccountName"], pods[0]["priority"]) == ("broker", 9)
    assert pods[0]["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}
    assert release.read("api/v1", "services/skein")["spec"].items() >= service.items()
    monitor = release.read("apis/monitoring.coreos.com/v1", "servicemonitors/skein")["spec"]
    selector = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
    (api,) = release.read("api/v1", f"services?labelSelector={selector}")["items"]
    assert api["metadata"]["labels"][monitor["jobLabel"]] == "skein"
    assert monitor["endpoints"][0]["port"] == api["spec"]["ports"][0]["name"]
    (rule,) = release.read("apis/networking.k8s.io/v1", "ingresses/skein-api")["spec"]["rules"]
    backend = {"name": api["metadata"]["name"], "port": {"name": api["spec"]["ports"][0]["name"]}}
    assert rule["http"]["paths"][0]["backend"]["service"] == backend
