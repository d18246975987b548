"""Certificates between nodes: good ones, bad ones, and a running cluster that gets them."""

import datetime
import json
import shutil
import socket
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from broker import free_port, until
from test_api import run
from test_cluster import NODES, connected, form, kept, reach, status
from test_cluster_members import refused
from test_listeners import reload
from transports import ROOT, certificates

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

NO_TLS = "TLS with another node failed"


def files(own=None, name="server"):
    """What a node shows, and the authority that it trusts."""
    own = own or certificates()
    named = {"certfile": own / f"{name}.pem", "keyfile": own / f"{name}.key", "cacertfile": certificates() / "ca.pem"}
    return {key: str(path) for key, path in named.items()}


def tls(**more):
    return {f"cluster.tls.{key}": value for key, value in (files() | more).items()}


def secured(broker):
    """Other nodes to which every connection has TLS."""
    others = status(broker)["nodes"]
    return sum(other["state"] == "up" and other["links_tls"] == other["links"] for other in others)


def failures(broker, reason):
    return broker.metrics()[f'skein_cluster_tls_failures_total{{reason="{reason}"}}']


@pytest.fixture
def pair(start, tmp_path, idle):
    """Starts two nodes that look for each other, each with settings of its own."""
    key, port = tmp_path / "cluster.key", free_port()
    assert idle.cli("cluster", "keygen", str(key)).returncode == 0
    seeds = [f"127.0.0.{number}:{port}" for number in (1, 2)]

    def both(*settings):
        nodes = []
        for number, (address, more) in enumerate(zip(seeds, settings)):
            common = {"node.name": f"n{number}", "cluster.key_file": str(key), "cluster.bind": address, "cluster.seeds": seeds}
            nodes.append(start(common | {"cluster.join_wait": "0s"} | more, ready=False))
            nodes[-1].expect_log("A node is down")
            nodes[-1].expect_log(NO_TLS)
        return nodes

    return both


@pytest.mark.stable_cluster
def test_nodes_with_certificates_are_one_broker(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, tls())
    # A connection that sends nothing is no TLS failure, and must not be logged as one.
    socket.create_connection(tuple(nodes[0].settings["cluster.bind"].split(":"))).close()
    assert [secured(node) for node in nodes] == [NODES - 1] * NODES
    assert nodes[0].metrics()["skein_cluster_tls_links"] == NODES - 1
    assert "2 with TLS" in run(nodes[1], "cluster", "status")
    publisher, far = nodes[0].client("p"), nodes[2].client("far")
    far.subscribe(("a/#", 1))
    reach(publisher, far, "a/b")
    large = "x" * 300_000
    publisher.publish("a/b", large, 1)
    assert far.message().payload == large.encode()
    # A session resumes elsewhere, and what operators say gets around.
    mover = nodes[1].client("mover", **kept())
    mover.subscribe(("b/#", 1))
    mover.close()
    assert nodes[2].client("mover", **kept()).connack.session_present
    run(nodes[0], "bans", "add", "client", "mallory")
    until(lambda: "mallory" in run(nodes[2], "bans", "list"), "the ban is known")


def expired(folder):
    """A certificate of the good authority that was good for a day."""
    shutil.copytree(certificates(), folder)
    authority = x509.load_pem_x509_certificate((folder / "ca.pem").read_bytes())
    signer = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), None)
    former = x509.load_pem_x509_certificate((folder / "server.pem").read_bytes())
    begin = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days=9)
    made = x509.CertificateBuilder(authority.subject, former.subject, former.public_key(), x509.random_serial_number())
    made = made.not_valid_before(begin).not_valid_after(begin + datetime.timedelta(days=1))
    made = made.add_extension(x509.BasicConstraints(False, None), critical=False).sign(signer, hashes.SHA256())
    (folder / "server.pem").write_bytes(made.public_bytes(serialization.Encoding.PEM))


def strange(folder):
    """A certificate of another authority."""
    subprocess.run([ROOT / "scripts" / "dev-certs", str(folder)], check=True, capture_output=True, timeout=60)


@pytest.mark.parametrize("make, why", [(expired, "it expired"), pytest.param(strange, "its signature does not match its issuer", marks=pytest.mark.variant)])
def test_a_bad_certificate_is_refused_until_it_is_replaced(pair, tmp_path, make, why):
    own = tmp_path / "own"
    make(own)
    good, bad = pair(tls(), tls(**files(own)))
    bad.expect_log("A certificate is about to expire")
    until(lambda: failures(good, "certificate") and failures(bad, "refused"), "both have noticed", 30)
    assert why in good.log() and "refuses the certificate of this one" in bad.log()
    assert connected(good) == connected(bad) == 0
    for name in ("server.pem", "server.key"):
        shutil.copy(certificates() / name, own / name)
    assert reload(bad)[0] == 200
    until(lambda: secured(good) == secured(bad) == 1, "they are connected", 30)


def test_a_device_is_no_node(pair):
    """Its certificate is good, but for clients."""
    good, device = pair(tls(), tls(**files(name="client")))
    until(lambda: failures(good, "certificate") and failures(device, "refused"), "both have noticed", 30)
    assert connected(good) == connected(device) == 0


@pytest.mark.variant
def test_a_node_without_certificates_is_told_what_is_missing(pair):
    one, bare = pair(tls(), {})
    until(lambda: failures(one, "other_without") and failures(bare, "own_without"), "both have noticed", 30)
    assert connected(one) == connected(bare) == 0
    assert "set `cluster.tls` here" in refused(bare, "join", status(one)["address"])


@pytest.mark.variant
def test_a_running_cluster_is_moved_to_tls(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    for node in nodes:
        node.expect_log(NO_TLS)
    publisher, far = nodes[0].client("p"), nodes[2].client("far")
    far.subscribe(("a/#", 1))
    reach(publisher, far, "a/b")
    sent = []

    def publish():
        sent.extend(str(number).encode() for number in range(len(sent), len(sent) + 50))
        publisher.publish_many([("a/b", payload.decode()) for payload in sent[-50:]], 1)

    text = ", ".join(f"{key} = {json.dumps(path)}" for key, path in files().items())
    for node in nodes:
        run(node, "config", "set", "cluster.tls", f"{{ {text}, required = false }}")
        publish()
    until(lambda: all(secured(node) == NODES - 1 for node in nodes), "all connections have TLS", 30)
    for node in nodes:
        run(node, "config", "set", "cluster.tls.required", "true")
        publish()
    assert far.payloads(len(sent)) == sent
    assert all(secured(node) == NODES - 1 for node in nodes)
