"""Restores an archive on a running broker."""

from broker import Broker, until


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
