"""Runs commands against a broker, and reads its configuration."""

from bridges import ok
from broker import HOST

ACCESS = """
authentication = [{ backend = built_in_database }]
authorization.sources = [{ type = built_in_database }]
"""


RULE = """rule_engine.rules.r { sql = "SELECT * FROM \\"t\\"", actions = [] }\n"""


def config(broker, command, text, *options, code=0, environment=None):
    """Runs `skein config` with a file of this text, as from another machine."""
    (broker.folder / "fleet.conf").write_text(text)
    remote = ("--url", f"http://{HOST}:{broker.api_port}", "--key", "data/api.key")
    ran = broker.cli("config", command, "fleet.conf", *options, *remote, environment=environment)
    assert ran.returncode == code, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


def versions(broker):
    return len(ok(broker, "GET", "/config/history"))


def run(broker, *arguments):
    """What a command says, and that it ended well."""
    ran = broker.cli(*arguments, "--config", str(broker.config_file()))
    assert (ran.returncode, ran.stderr) == (0, ""), ran
    return ran.stdout


LIMIT = "listeners.tcp.default.max_connections"


def value(broker, key):
    """What holds, and who said so."""
    found = next(row for row in ok(broker, "GET", "/configs") if row["key"] == key)
    return found["value"], found["origin"]["kind"]
