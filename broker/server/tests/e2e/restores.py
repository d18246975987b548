"""Makes and restores archives on a running broker."""

from bridges import ok
from broker import Broker, until
from commands import run

AUTHENTICATOR = "/authentication/password_based:built_in_database"


def archive(broker):
    return broker.folder / "data/archives" / ok(broker, "POST", "/data/export")["filename"]


def confirm(nodes):
    run(nodes[0], "data", "confirm")
    until(
        lambda: all("broker_ready" in it.log().partition("copy_confirmed")[2] for it in nodes), "all restart", 60, 0.1
    )


def restore(broker: Broker, name: str, *flags: str, reason: str = "mistake") -> str:
    """Restores an archive, waits until the broker has restarted, and returns what the command has printed."""
    starts = broker.log().count("broker_ready")
    for client in broker.clients:
        client.close()
    broker.clients = []
    ran = broker.cli(
        "data", "backup", "restore", name, "--reason", reason, *flags, "--config", str(broker.config_file())
    )
    assert (ran.returncode, ran.stderr) == (0, ""), ran
    until(lambda: broker.log().count("broker_ready") > starts and broker.ready(), "the broker restarts", 60, 0.1)
    return str(ran.stdout)
