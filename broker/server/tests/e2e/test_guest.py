"""The Debian package under systemd, installed and operated with the commands of the guides."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from guest import boot

from broker import until
from installation import built_packages, tour_files, tour_settings
from test_first_day import PAGE, block
from tour import Tour

# The first test may have to build the guest.
pytestmark = [pytest.mark.skein, pytest.mark.timeout(1800), pytest.mark.packages]

CONFIG = "/etc/skein/skein.conf"
ALICE = "-u alice -P 'open sesame'"
SUBSCRIBER = "mosquitto_sub -h 127.0.0.1 -i reader -c -q 2 -t readings -W 120"


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return next(built_packages(tmp_path_factory).glob("*.deb"))


@pytest.fixture(scope="module")
def booted(package):
    with boot(memory_mib=2048) as guest:
        guest.write(package.name, package.read_bytes())
        # Answers the question before a removal.
        guest.write("/etc/apt/apt.conf.d/yes", b'APT::Get::Assume-Yes "true";\n')
        # Emulation is slow enough to count as overload.
        override = b"[Service]\nEnvironment=SKEIN__OVERLOAD_PROTECTION__ENABLE=false\n"
        guest.write("/etc/systemd/system/skein.service.d/emulation.conf", override)
        yield guest


@pytest.fixture
def guest(booted):
    """The guest without Skein. The tests share one boot, which is slow under emulation."""
    yield booted
    print(booted.run("journalctl -u skein"))
    booted.run("""
        systemctl disable --now skein || true
        dpkg --purge skein
        rm -rf /etc/skein /var/lib/skein /etc/systemd/system/skein.service.d/{open-files,memory}.conf
        if id skein; then userdel skein; fi
        journalctl --rotate --vacuum-time=1us
    """)


def install(guest):
    guest.run(block("Debian package and systemd"))


def unit(guest, name):
    return guest.run(f"systemctl show --value --property {name} skein").strip()


def await_journal(guest, priority, text):
    command = f"journalctl -u skein -o cat -p {priority}"
    until(lambda: text in guest.run(command), f"{command} shows {text}", timeout=120, pause=1)


def store_message(guest, login=""):
    guest.run(f"{SUBSCRIBER} {login} -E; mosquitto_pub -h 127.0.0.1 {login} -q 2 -t readings -m 21.5")


def expect_message(guest, login=""):
    assert guest.run(f"{SUBSCRIBER} {login} -C 1 -F '%q %p'") == "2 21.5\n"


def test_the_installed_service_carries_qos_2_reloads_and_logs_with_priorities(guest):
    assert guest.run("ls /sys/class/net") == "lo\n"
    install(guest)
    pid = unit(guest, "MainPID")
    assert unit(guest, "UnitFileState") == "enabled"
    assert guest.run(f"ps -o user= {pid}") == "skein\n"
    store_message(guest)
    expect_message(guest)

    section = PAGE.read_text().split("\n## Add a user\n")[1].split("\n## ")[0]
    settings, commands = re.findall(r"^```\w+\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)
    guest.run(f"cat >>{CONFIG}\n{commands}", stdin=settings.encode())
    await_journal(guest, "info..info", "config_read")
    assert "Refused" in guest.run("! mosquitto_pub -h 127.0.0.1 -u alice -P wrong -t readings -n")
    store_message(guest, ALICE)
    expect_message(guest, ALICE)

    guest.run("systemctl reload skein")
    guest.run(f"echo 'mqtt.misspelt = 1' >>{CONFIG}; ! systemctl reload skein")
    await_journal(guest, "warning", "config_refused")
    assert "config_read" not in guest.run("journalctl -u skein -p warning")
    assert unit(guest, "MainPID") == pid

    # The key is not in the first line of the error.
    guest.run("! systemctl restart skein")
    await_journal(guest, "err", "mqtt.misspelt")


def test_the_service_passes_the_tour_after_its_program_is_replaced(guest, package):
    guest.run(f"dpkg --install {package.name}")
    assert unit(guest, "ActiveState") == "inactive"
    for name, content in tour_files().items():
        guest.write(f"/etc/skein/{name}", content)
    settings = "".join(f"{key} = {json.dumps(it)}\n" for key, it in tour_settings(Path("/etc/skein"), 443).items())
    guest.run(f"cat >>{CONFIG}; systemctl start skein; systemctl disable skein", stdin=settings.encode())

    guest.run(f"dpkg --install {package.name}")
    assert unit(guest, "UnitFileState") == "disabled"
    assert guest.run(f"readlink /proc/{unit(guest, 'MainPID')}/exe").endswith(" (deleted)\n")

    for name in ("tour.py", "wire.py"):
        guest.write(name, Path(__file__).with_name(name).read_bytes())
    tour = Tour(["skein"], "/etc/skein/plugin.tar.gz", "/etc/skein/ca.pem", "/var/lib/skein/api.key", 443, 18083)
    guest.run("python3", stdin=f"from tour import Tour; {tour!r}.run()".encode())


def without_scripts(package, folder):
    """The same program, packed like version 0.3.0, which has no maintainer scripts."""
    tree, old = folder / "tree", folder / "old.deb"
    subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
    for script in ("postinst", "prerm", "postrm"):
        (tree / "DEBIAN" / script).unlink()
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", "Version: 0.3.0-1", control.read_text()))
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, old], check=True)
    return old.read_bytes()


def test_a_stored_message_survives_an_upgrade_and_a_purge(guest, package, tmp_path):
    guest.write("old.deb", without_scripts(package, tmp_path))
    guest.run(f"dpkg --install old.deb; echo '# edited' >>{CONFIG}; systemd-sysusers; systemctl start skein")
    store_message(guest)
    pid = unit(guest, "MainPID")

    upgrade, restart = block("Upgrade a single broker", PAGE.with_name("upgrading.md")).split("\n", 1)
    assert "systemctl restart skein" in guest.run(upgrade)
    assert (unit(guest, "MainPID"), unit(guest, "UnitFileState")) == (pid, "enabled")
    guest.run(f"grep '# edited' {CONFIG}\n{restart}")
    assert unit(guest, "MainPID") != pid
    expect_message(guest)

    store_message(guest)
    assert "keeping the sessions, messages and users in /var/lib/skein" in guest.run(block("Uninstall"))
    guest.run("! pgrep --uid skein")
    assert unit(guest, "LoadState") == "not-found"
    assert guest.run("find /etc /usr/bin -name skein -o -name skein.service") == ""
    install(guest)
    assert unit(guest, "UnitFileState") == "enabled"
    expect_message(guest)


def test_the_open_file_limit_is_raised_and_a_removal_keeps_the_configuration(guest):
    install(guest)
    guest.run(block("More than a million connections", PAGE.with_name("sizing-and-tuning.md")))
    assert re.search(r"open files +4194304 +4194304", guest.run(f"cat /proc/{unit(guest, 'MainPID')}/limits"))

    guest.run(f"apt-get remove skein; test -f {CONFIG}; test -d /var/lib/skein; ! pgrep --uid skein")


def test_clients_are_refused_before_the_cgroup_runs_out_of_memory(guest):
    install(guest)
    guest.run(f"""
        echo 'mqtt.idle_timeout = 1h' >>{CONFIG}
        printf '[Service]\\nMemoryMax=80M\\n' >/etc/systemd/system/skein.service.d/memory.conf
        systemctl daemon-reload
        systemctl restart skein
    """)
    pid = unit(guest, "MainPID")
    print(guest.run("ulimit -n 100000; python3", stdin=Path(__file__).with_name("crowd.py").read_bytes()))
    assert unit(guest, "MainPID") == pid
    await_journal(guest, "info", "memory_recovered")
