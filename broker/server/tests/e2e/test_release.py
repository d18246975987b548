"""The files that `scripts/release` has written to $SKEIN_RELEASE. `scripts/test release` runs arm64 under emulation."""

import filecmp
import json
import os
import tarfile
import tomllib
from pathlib import Path

import pytest

import http_target
import old_cluster
import wire
from broker import HOST, Broker
from installation import installed_broker
from test_installed import serves
from test_package import ROOT, run
from test_stored_formats import assert_filled, assert_level_2_records, assert_level_4_records, fill, standalone

pytestmark = [pytest.mark.skein, pytest.mark.packages]
target = http_target.target
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
ELF_MACHINES = {"x86_64": "X86-64", "aarch64": "AArch64"}
EACH_MACHINE = pytest.mark.parametrize("machine", ARCHITECTURES)
PERSISTENT = {"clean": False, "props": {"session_expiry": 3600}}


@pytest.fixture(scope="module")
def release():
    if "SKEIN_RELEASE" not in os.environ:
        pytest.skip("needs the files of a release: run scripts/test release")
    return Path(os.environ["SKEIN_RELEASE"]).resolve()


@pytest.fixture(scope="module")
def program(release, tmp_path_factory):
    """`program(machine, name)` is a program of an unpacked tarball."""
    folder = tmp_path_factory.mktemp("tarballs")
    for archive in release.glob("*-linux-*.tar.gz"):
        run("tar", "-C", folder, "-xzf", archive)
    return lambda machine, name="skein": folder / f"{name}-{VERSION}-linux-{machine}" / name


def restart(broker: Broker, skein: Path) -> None:
    """Kills the broker if it runs, and starts `skein` on its data."""
    broker.kill()
    broker.command = lambda: [str(skein), "run", "--config", str(broker.config_file())]
    # qemu-user has no io_uring.
    broker.expect_log("io_uring_unavailable")
    broker.start()


def unpack_image(release: Path, machine: str, root: Path) -> dict:
    """Returns the image's configuration."""
    with tarfile.open(release / f"skein-{VERSION}-image-{ARCHITECTURES[machine]}.tar.gz") as archive:
        (manifest,) = json.load(archive.extractfile("manifest.json"))
        # Docker's full name for `skein`; it would not find `localhost/skein`.
        assert manifest["RepoTags"] == [f"docker.io/library/skein:{VERSION}"]
        root.mkdir()
        for layer in manifest["Layers"]:
            archive.extract(layer, root.parent)
            run("tar", "-C", root, "--no-same-owner", "-xf", root.parent / layer)
        return json.load(archive.extractfile(manifest["Config"]))


def test_every_file_has_its_checksum(release):
    checked = run("env", f"--chdir={release}", "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS").splitlines()
    names = {path.name for path in release.iterdir()} - {"SHA256SUMS"}
    assert set(checked) == {f"{name}: OK" for name in names}
    assert {f"skein-{VERSION}.tgz", "compose.yaml"} <= names


def test_the_oci_archive_has_both_architectures(release):
    with tarfile.open(release / f"skein-{VERSION}-image.oci.tar") as archive:

        def blob(descriptor):
            return json.load(archive.extractfile("blobs/" + descriptor["digest"].replace(":", "/")))

        (index,) = json.load(archive.extractfile("index.json"))["manifests"]
        images = {it["platform"]["architecture"]: blob(blob(it)["config"]) for it in blob(index)["manifests"]}
    assert {name: image["architecture"] for name, image in images.items()} == {"amd64": "amd64", "arm64": "arm64"}


@EACH_MACHINE
def test_the_debian_package_and_the_image_have_the_program_of_the_tarball(release, program, machine, tmp_path):
    architecture, image = ARCHITECTURES[machine], tmp_path / "image"
    package = release / f"skein_{VERSION}-1_{architecture}.deb"
    fields = run("dpkg-deb", "--field", package)
    for part in (f"Architecture: {architecture}", "libc6 (>= ", "libssl3"):
        assert part in fields
    assert "libstdc++" not in fields
    run("dpkg-deb", "--extract", package, tmp_path)
    configuration = unpack_image(release, machine, image)
    assert configuration["architecture"] == architecture and configuration["config"]["Healthcheck"]
    for root in (tmp_path, image):
        assert filecmp.cmp(root / "usr/bin/skein", program(machine).parent / "lib/skein", shallow=False)
    for path in (image / "usr/bin/skein", program(machine, "loadgen"), *image.rglob("*.so.*")):
        assert ELF_MACHINES[machine] in run("readelf", "--file-header", path), path
    assert VERSION in run(image / "usr/bin/skein", "--version", environment={"QEMU_LD_PREFIX": str(image)})


@EACH_MACHINE
def test_the_sboms_list_what_is_shipped(release, machine):
    def components(name):
        sbom = json.loads((release / f"{name}-{VERSION}-linux-{machine}.cdx.json").read_text())
        return {component["name"]: component for component in sbom["components"]}

    skein, loadgen = components("skein"), components("loadgen")
    assert {"librocksdb-sys", "rustls", "react", "libssl3", "ca-certificates"} <= skein.keys()
    assert f"arch={ARCHITECTURES[machine]}" in skein["libc6"]["purl"]
    assert not {"proptest", "windows-sys", "vitest", "loadgen-cli"} & skein.keys()
    assert "rustls" in loadgen and "librocksdb-sys" not in loadgen


@EACH_MACHINE
def test_the_tarball_passes_the_tour(program, machine, tmp_path):
    broker, tour = installed_broker(program(machine), tmp_path / "own")
    try:
        restart(broker, program(machine))
        serves(broker)
        tour.run()
        broker.stop()
    finally:
        broker.kill()


@EACH_MACHINE
def test_the_tarball_carries_a_qos_2_message_through_a_restart(program, machine, idle):
    restart(idle, program(machine))
    subscriber = idle.client("subscriber", **PERSISTENT)
    subscriber.subscribe(("a", 2))
    subscriber.disconnect()
    publisher = idle.client("publisher", **PERSISTENT)
    publisher.send(wire.publish("a", b"stored", 2, 77))
    publisher.expect(wire.PUBREC)
    restart(idle, program(machine))
    publisher = idle.client("publisher", **PERSISTENT)
    # Another payload shows which of the two is delivered.
    publisher.send(wire.publish("a", b"repeated", 2, 77, dup=True))
    publisher.expect(wire.PUBREC)
    publisher.send(wire.ack(wire.PUBREL, 77))
    assert publisher.expect(wire.PUBCOMP).code == 0
    publisher.publish("a", "last", 2)
    assert idle.client("subscriber", **PERSISTENT).payloads(2) == [b"stored", b"last"]
    idle.stop()


@pytest.mark.parametrize(("writer", "reader"), [("x86_64", "aarch64"), ("aarch64", "x86_64")])
def test_the_other_architecture_opens_the_store(program, writer, reader, idle, target, tmp_path):
    idle.settings |= standalone(old_cluster.settings(tmp_path, [HOST], 0, target.url), tmp_path)
    restart(idle, program(writer))
    fill(idle)
    idle.kill()
    # The writer has warned that its bridge is down.
    idle.log_path.unlink()
    target.start()
    restart(idle, program(reader))
    assert_filled(idle, target)
    assert_level_2_records(idle)
    assert_level_4_records(idle)
    idle.stop()


@EACH_MACHINE
def test_loadgen_loses_no_message_between_shards(release, program, machine, idle, tmp_path):
    unpack_image(release, machine, tmp_path / "image")
    idle.settings["node.shards"] = 2
    restart(idle, program(machine))
    load = ["p2p", "--port", idle.port, "--pairs", 4, "--rate", 20, "--qos", 2, "--duration", "2s"]
    run(program(machine, "loadgen"), *load, environment={"QEMU_LD_PREFIX": str(tmp_path / "image")})
    assert idle.counter("messages.received") > 0
    idle.stop()
