"""Draws ordinary configurations of Mosquitto from a seed."""

from dataclasses import dataclass, field
from random import Random

from broker import HOST

# Not a loopback address, so Skein treats its clients as remote.
REMOTE = "10.77.0.1"
PORTS = (1883, 1884, 1885, 1886)
# Password files, with their users and passwords.
PASSWORD_FILES = {"all.passwords": {"ada": "one", "bob": "two"}, "few.passwords": {"bob": "three"}}
ACL_FILES = ("one.acl", "two.acl")
MOUNT_POINT = "m/"
ACCESS = ("", "read", "write", "readwrite", "readwrite", "deny")
FILTERS = ("#", "a/#", "a/1", "a/+", "+/1", "b/#", "b/1/x", "m/#", "m/a/#")
PATTERNS = ("c/%c", "u/%u/#", "m/c/%c", "a/#", "+/1")


@dataclass
class Security:
    allow_anonymous: bool | None = None
    password_file: str | None = None
    acl_file: str | None = None

    @classmethod
    def draw(cls, random: Random) -> Security:
        return cls(
            random.choice([None, False, True, True]),
            random.choice([None, *PASSWORD_FILES]),
            random.choice([None, *ACL_FILES]),
        )

    def lines(self) -> list[str]:
        return [f"{name} {str(value).lower()}" for name, value in vars(self).items() if value is not None]


@dataclass
class Listener:
    port: int
    security: Security
    kind: str = "tcp"
    is_mounted: bool = False
    # Mosquitto admits anonymous clients there although `allow_anonymous` is not set.
    is_open_by_default: bool = False
    # Only an option opens it, and it needs no login, so Skein binds it to loopback.
    is_kept_local: bool = False


@dataclass
class Access:
    """Listeners, with password and ACL files. `is_old` is for Mosquitto up to 2.0.11."""

    random: Random
    is_old: bool
    listeners: list[Listener] = field(default_factory=list)
    files: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        random = self.random
        shared = None if random.random() < 0.6 else Security.draw(random)
        count = random.choice([0, 1, 2, 2, 3]) if shared or self.is_old else random.randint(1, 3)
        head = [] if shared else ["per_listener_settings true"]
        if count == 0 or random.random() < 0.4:
            head += self.default_listener(shared, is_alone=count == 0)
        blocks = [self.listener(port, shared) for port in PORTS[1 : count + 1]]
        if shared:
            # Without `per_listener_settings`, these apply to all listeners wherever they stand.
            random.choice([head, *blocks]).extend(shared.lines())
        self.files = {name: self.acl(name) for name in ACL_FILES}
        if blocks and random.random() < 0.3:
            self.files["conf.d/last.conf"] = "\n".join([*blocks.pop(), ""])
            blocks.append(["include_dir conf.d"])
        self.files["mosquitto.conf"] = "\n".join(["# Drawn", *head, *(it for lines in blocks for it in lines), ""])

    def default_listener(self, shared: Security | None, is_alone: bool) -> list[str]:
        security = shared or Security.draw(self.random)
        options = [f"port {PORTS[0]}", f"bind_address {HOST}", *([""] * 3 if is_alone else ["max_connections 99"])]
        option = self.random.choice(options if shared else [*options, ""])
        if not option and not shared:
            # The password file opens the listener.
            security.password_file = self.random.choice(list(PASSWORD_FILES))
            security.allow_anonymous = self.random.choice([None, False])
        elif not option and security.allow_anonymous is False:
            # Most versions ignore `false` here.
            security.allow_anonymous = None
        is_open = security.allow_anonymous is None and bool(not shared or (not option and security.password_file))
        is_local = option.startswith("max_connections") and security.allow_anonymous is True
        self.listeners.append(Listener(PORTS[0], security, is_open_by_default=is_open, is_kept_local=is_local))
        return [option, *([] if shared else security.lines())]

    def listener(self, port: int, shared: Security | None) -> list[str]:
        random = self.random
        # Mosquitto needs one listener without WebSocket, and binds those with it to interfaces.
        kind = "ws" if self.listeners and random.random() < 0.2 else "tcp"
        host = "" if kind == "ws" else random.choice(["", "", "0.0.0.0", HOST, "localhost", REMOTE])
        listener = Listener(port, shared or Security.draw(random), kind, is_mounted=random.random() < 0.2)
        self.listeners.append(listener)
        options = [] if shared else listener.security.lines()
        options += ["protocol websockets"] * (kind == "ws") + [f"mount_point {MOUNT_POINT}"] * listener.is_mounted
        random.shuffle(options)
        return [f"listener {port} {host}".strip(), *options]

    def acl(self, name: str) -> str:
        random, lines = self.random, []
        is_unverified = any(it.security.acl_file == name and not it.security.password_file for it in self.listeners)
        for user in ["", *random.choices(["ada", "bob"], k=random.randint(0, 3))]:
            lines += [f"user {user}"] * bool(user)
            # A `deny` for a user name that nothing verifies stops the migration.
            kinds = ACCESS[:-1] if user and is_unverified else ACCESS
            lines += [f"topic {random.choice(kinds)} {it}" for it in random.sample(FILTERS, random.randint(0, 4))]
        for pattern in random.sample(PATTERNS, random.randint(0, 3)):
            # For a client without a user name, Skein's `deny` with `%u` denies more, as the summary says.
            access = random.choice(ACCESS[:-1] if "%u" in pattern else ACCESS)
            lines.insert(random.randint(0, len(lines)), f"pattern {access} {pattern}")
        return "".join(" ".join(line.split()) + "\n" for line in lines)


def bridge(random: Random) -> list[str]:
    """The options of a `connection`, without its address."""
    choices = {
        "bridge_protocol_version": ["mqttv31", "mqttv311", "mqttv50", "mqttv50"],
        "bridge_outgoing_retain": ["true", "false"],
        "cleansession": ["true", "false"],
        "keepalive_interval": ["30"],
        "remote_clientid": ["site-7"],
        "remote_username": ["site"],
        "try_private": ["true", "false"],
    }
    lines = [f"{name} {random.choice(values)}" for name, values in choices.items() if random.random() < 0.4]
    # Among overlapping lines, the QoS that Mosquitto takes depends on its subscription tree.
    shared_qos = random.choice([None, 1])
    patterns = ["a/#", "b", "c/+"] if shared_qos is None else ["#", "a/#", "a/+", "a/1", "+/1", "b"]
    for pattern in random.sample(patterns, random.randint(1, 3)):
        direction, qos = random.choice(["in", "out", "both"]), shared_qos or random.randint(0, 2)
        prefixes = random.choice(["", "", "l/ r/", '"" r/', 'l/ ""'])
        lines.append(f"topic {pattern} {direction} {qos} {prefixes}".strip())
    return lines
