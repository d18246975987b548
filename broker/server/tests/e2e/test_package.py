"""What `scripts/package` makes of the program: a Debian package, its service, and a tarball that needs nothing of the machine."""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

import confine
from broker import Broker
from installation import built_packages, installed_broker, prepare_tour
from test_installed import serves, works

pytestmark = [pytest.mark.skein, pytest.mark.packages]
ROOT = Path(__file__).parents[4]

# Its makers have no address for mail.
NO_MAIL = "bogus-mail-host,bogus-mail-host-in-debian-changelog"


def run(*command, environment=None, code=0):
    ran = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=600, env=os.environ | (environment or {}))
    assert ran.returncode == code, f"{command}: {ran.stdout}{ran.stderr}"
    return ran.stdout


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """The folder with the packages, and one with the files of the Debian package."""
    made, installed = built_packages(tmp_path_factory), tmp_path_factory.mktemp("installed")
    run("dpkg-deb", "--extract", next(made.glob("*.deb")), installed)
    return made, installed


def test_the_debian_package_is_in_order(packages):
    made, installed = packages
    package = next(made.glob("skein_*.deb"))
    fields = run("dpkg-deb", "--field", package)
    assert "\nDepends: libc6 (>= " in fields and "systemd" in fields
    for path in [
        "usr/bin/skein",
        "etc/skein/skein.conf",
        "usr/lib/systemd/system/skein.service",
        "usr/lib/sysusers.d/skein.conf",
        "usr/share/man/man1/skein.1.gz",
        "usr/share/man/man1/skein-clients-list.1.gz",
        "usr/share/bash-completion/completions/skein",
        "usr/share/zsh/vendor-completions/_skein",
        "usr/share/fish/vendor_completions.d/skein.fish",
        "usr/share/doc/skein/copyright",
        "usr/share/doc/skein/design/replication.md",
        "usr/share/doc/skein/guide/README.md",
        "usr/share/doc/skein/guide/getting-started.md",
        "usr/share/doc/skein/libraries.gz",
        "usr/share/doc/skein/observability/alerts.yml",
    ]:
        assert (installed / path).is_file(), path
    # A program that was built for tests has its debug symbols and no optimisation, which is no matter of the package.
    run("lintian", "--fail-on", "error", "--allow-root", "--suppress-tags", NO_MAIL, package)
    program = installed / "usr" / "bin" / "skein"
    assert run(program, "config", "check", installed / "etc" / "skein" / "skein.conf").endswith("no mistakes\n")
    assert "data_dir = /var/lib/skein " in run(program, "config", "show", "--config", installed / "etc" / "skein" / "skein.conf")


def test_the_program_of_the_debian_package_works(packages, tmp_path):
    works(packages[1] / "usr" / "bin" / "skein", tmp_path / "own")


def test_manual_pages_and_completions_work(packages):
    _, installed = packages
    page = run("man", "--warnings", installed / "usr/share/man/man1/skein-clients-list.1.gz", environment={"MANWIDTH": "100", "LC_ALL": "C.UTF-8"})
    assert "skein-clients-list" in page and "--listener" in page
    script = installed / "usr/share/bash-completion/completions/skein"
    words = 'COMP_WORDS=(skein clients ""); COMP_CWORD=2; _skein skein "" clients; echo "${COMPREPLY[@]}"'
    assert {"kick", "list", "show"} <= set(run("bash", "-c", f"source {script}; {words}").split())


def calls(group):
    """System calls of a group, as systemd knows them."""
    found = set()
    for line in run("systemd-analyze", "syscall-filter", group).splitlines()[1:]:
        word = line.strip()
        if word and not word.startswith("#"):
            found |= calls(word) if word.startswith("@") else {word}
    return found


def test_the_service_lets_the_broker_do_its_work(packages, tmp_path):
    _, installed = packages
    unit = installed / "usr/lib/systemd/system/skein.service"
    said = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, timeout=60)
    complaints = [line for line in said.stderr.splitlines() if "skein" in line and "/usr/bin/skein" not in line]
    assert not complaints, complaints
    settings = [line.split("=", 1) for line in unit.read_text().splitlines() if line.startswith("SystemCallFilter=")]
    allowed = set()
    for _, group in settings:
        allowed = allowed - calls(group[1:]) if group.startswith("~") else allowed | calls(group)
    trace = tmp_path / "trace"
    broker = Broker(tmp_path)
    command = broker.command()
    broker.command = lambda: ["strace", "-D", "-f", "-qq", "-o", str(trace), "-e", "signal=none", *command]
    try:
        broker.start()
        client = broker.client("c", props={"session_expiry": 60})
        client.subscribe(("a", 1))
        client.publish("b", "x", 1, retain=True)
        broker.get("/metrics")
        time.sleep(1)
        broker.stop()
    finally:
        broker.kill()
    # A Unix socket may be for a group.
    assert {"chown", "fchownat"} <= allowed
    used = {line.split(None, 1)[1].split("(")[0] for line in trace.read_text().splitlines() if "(" in line and "<..." not in line}
    # strace prints "???" for a call whose thread the exit of the process kills on entry. That call never runs.
    used.discard("???")
    assert {"io_uring_enter", "fdatasync"} <= used
    # The loader's own, before the service's program begins.
    assert used - allowed - {"execve"} == set()


def test_the_notices_cover_the_image(packages, tmp_path):
    run("tar", "-C", tmp_path, "-xzf", packages[0] / "image.tar.gz", "./usr/share/doc/skein/licenses")
    licenses = tmp_path / "usr/share/doc/skein/licenses"
    for source in ("glibc", "openssl", "ca-certificates"):
        assert f"apt-get source {source}=" in (licenses / "SOURCES").read_text()
    assert (licenses / "common-licenses/LGPL-2.1").is_file()
    libraries = run("gzip", "-dc", licenses / "libraries.gz")
    # The second is the author of mimalloc's C code.
    for part in ("jaq-core", "Daan Leijen", "@codemirror/"):
        assert part in libraries


def test_the_tarball_needs_nothing_of_the_machine(packages, tmp_path):
    made, _ = packages
    archive = next(made.glob("skein-*.tar.gz"))
    run("tar", "-C", tmp_path, "-xzf", archive)
    folder = next(tmp_path.glob("skein-*"))
    loader = next((folder / "lib").glob("ld-linux*"))
    for line in run(loader, "--library-path", folder / "lib", "--list", folder / "lib" / "skein").splitlines():
        assert "linux-vdso" in line or str(folder) in line, line
    works(folder / "skein", tmp_path / "own")


def test_the_workers_of_the_tarball_start_after_its_files_are_replaced(packages, tmp_path):
    folder = tmp_path / "with a space"
    folder.mkdir()
    run("tar", "-C", folder, "--strip-components=1", "-xzf", next(packages[0].glob("skein-*.tar.gz")))
    broker, tour = installed_broker(folder / "skein", tmp_path / "own")
    tour.skein[-1] = str(packages[1] / "usr/bin/skein")
    try:
        broker.start()
        for path in list((folder / "lib").iterdir()):
            path.unlink()
            path.write_text("an incompatible version")
        tour.run()
        broker.stop()
    finally:
        broker.kill()


def test_the_tarball_passes_the_tour_on_a_machine_without_libraries(packages, tmp_path):
    root = tmp_path / "root"
    for name in ("dev", "proc", "sys", "opt", "etc/skein"):
        (root / name).mkdir(parents=True)
    run("tar", "-C", root / "opt", "--strip-components=1", "-xzf", next(packages[0].glob("skein-*.tar.gz")))
    # There is no shell for the launcher.
    loader = f"/opt/lib/{next(root.glob('opt/lib/ld-linux*')).name}"
    skein = [*inside(root), loader, "--library-path", "/opt/lib", "/opt/lib/skein"]
    broker = Broker(tmp_path, {"node.data_dir": "/var/lib/skein"})
    tour = prepare_tour(broker, skein, Path("/etc/skein"), root)
    shutil.copy(broker.config_file(), root / "etc" / "skein")
    broker.command = lambda: [*skein, "run", "--config", "/etc/skein/skein.conf"]
    broker.expect_log("io_uring_unavailable")
    try:
        broker.start()
        tour.run()
        broker.stop()
    finally:
        broker.kill()


def inside(root, user="0"):
    """The start of a command that runs in `root` as in a container."""
    is_root = os.geteuid() == 0
    enter = ["unshare", "--mount"] if is_root else ["unshare", "--mount", "--map-root-user"]
    mounts = 'for each in dev proc sys; do mount --rbind "/$each" "$0/$each"; done; exec "$@"'
    confined = [sys.executable, confine.__file__, "--docker", "--root", str(root), *(["--user", user] if is_root else []), "--"]
    return [*enter, "sh", "-ec", mounts, str(root), *confined]


def test_the_image_has_all_that_the_broker_needs(packages, tmp_path):
    """Built as anybody would. Its files serve clients in a place of their own, as containers can't be had inside of all containers."""
    made, _ = packages
    buildah = ["buildah", "--root", tmp_path / "store", "--runroot", tmp_path / "run", "--storage-driver", "vfs"]
    run(*buildah, "build", "--isolation", "chroot", "--tag", "skein", made)
    image = json.loads(run(*buildah, "inspect", "--type", "image", "skein"))["OCIv1"]["config"]
    assert "SKEIN__NODE__DATA_DIR=/var/lib/skein" in image["Env"]
    shutil.rmtree(tmp_path / "store")
    root = tmp_path / "root"
    root.mkdir()
    run("tar", "-C", root, "-xpzf", made / "image.tar.gz")
    assert [str(path.relative_to(root)) for path in root.rglob("bin/*")] == ["usr/bin/skein"]
    assert (root / "etc/skein/skein.conf").read_text() == (ROOT / "broker/server/package/container.conf").read_text()
    assert (made / "compose.yaml").is_file() and (made / "helm" / "Chart.yaml").is_file()
    broker = Broker(tmp_path, {"node.data_dir": "/var/lib/skein"})
    skein = [*inside(root, image["User"].split(":")[0]), *image["Entrypoint"]]
    tour = prepare_tour(broker, skein, Path("/etc/skein"), root)
    shutil.copy(broker.config_file(), root / "etc" / "skein")
    broker.command = lambda: [*skein, *image["Cmd"]]
    broker.expect_log("io_uring_unavailable")
    try:
        broker.start()
        serves(broker)
        tour.run()
        # The image's health check, which needs only its own files.
        assert ["io", "epoll"] in [line.split() for line in run(*skein, "status").splitlines()]
        broker.stop()
    finally:
        broker.kill()
