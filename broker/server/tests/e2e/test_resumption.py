"""Session resumption over TLS and QUIC: across shards, restarts and nodes."""

import socket
import ssl

import pytest

import quic
import transports
import wire
from broker import DEADLINE, HOST, free_port, until
from replicated import form
from test_listeners import reload

pytestmark = [pytest.mark.skein, pytest.mark.transports]

QUIC = "listeners.quic.default"
EARLY_DATA = {f"{QUIC}.quic_options.early_data": True}
TLS_1_2, TLS_1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


def listeners():
    shared = {f"listeners.{kind}.default.ssl_options.session_tickets": "shared" for kind in ("ssl", "quic")}
    return transports.settings("ssl", free_port()) | transports.settings("quic", free_port()) | shared


def address(broker, kind):
    return HOST, int(broker.settings[f"listeners.{kind}.default.bind"].rpartition(":")[2])


def restart(broker):
    broker.kill()
    broker.start()


class TlsDevice:
    """Keeps its first ticket. `connect` returns the kind of handshake."""

    def __init__(self, broker, version):
        self.context, self.session = transports.tls(), None
        self.context.maximum_version = version
        assert self.connect(broker) == "full"

    def connect(self, broker):
        plain = socket.create_connection(address(broker, "ssl"), DEADLINE)
        with self.context.wrap_socket(plain, server_hostname="localhost", session=self.session) as secure:
            secure.sendall(wire.connect(wire.V311, ""))
            assert secure.recv(1) == b"\x20"
            self.session = self.session or secure.session
            return "resumed" if secure.session_reused else "full"


class QuicDevice:
    """As `TlsDevice`. Each connection comes from a new port."""

    def __init__(self, broker, certificate=None):
        self.certificate, self.ticket = certificate, None
        assert self.connect(broker) == "full"

    def connect(self, broker):
        tickets, settings = [], quic.configuration(self.certificate, session_ticket=self.ticket)
        first = wire.connect(wire.V311, "")
        connection = quic.Connection(address(broker, "quic"), settings, tickets=tickets.append, first=first)
        connection.wait(lambda: tickets and connection.received.get(0), DEADLINE)
        connection.close()
        self.ticket = self.ticket or tickets[0]
        return "0-RTT" if connection.early else "resumed" if connection.resumed else "full"


def test_tls_1_3_resumes_after_a_crash_unless_the_keys_are_damaged(start):
    broker = start(listeners())
    devices = [QuicDevice(broker), TlsDevice(broker, TLS_1_3), TlsDevice(broker, TLS_1_2)]
    restart(broker)
    assert [it.connect(broker) for it in devices] == ["resumed", "resumed", "full"]
    broker.kill()
    file = broker.folder / "data/.ticket-keys"
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_bytes(file.read_bytes()[:-1])
    broker.expect_log("ticket_keys_unreadable")
    broker.start()
    assert [it.connect(broker) for it in devices] == ["full"] * 3
    assert QuicDevice(broker).connect(broker) == "resumed"
    until(lambda: "ticket_keys_unreadable" in broker.log(), "the damage is logged")


@pytest.mark.parametrize(
    ("keys", "opt_in"), [("shared", False), ("key_file", False), ("key_file", True), ("default", False)]
)
def test_a_ticket_allows_early_data_once_on_any_shard_and_still_resumes(start, tmp_path, keys, opt_in):
    # With a client certificate in the ticket, the hello spans two packets.
    tls = {"verify": "verify_peer", "cacertfile": str(transports.certificates() / "ca.pem")}
    if keys != "default":
        tls["session_tickets"] = keys
    if keys == "key_file":
        (tmp_path / "tickets.key").write_text("ab" * 32)
        tls["ticket_keyfile"] = str(tmp_path / "tickets.key")
    settings = {f"{QUIC}.ssl_options.{key}": value for key, value in tls.items()}
    if opt_in:
        settings[f"{QUIC}.quic_options.early_data_with_key_file"] = True
    broker = start(transports.settings("quic", free_port()) | settings | EARLY_DATA | {"node.shards": 3})
    unused, *devices = (QuicDevice(broker, "client") for _ in range(6))
    for device in devices:
        assert [device.connect(broker) for _ in range(2)] == ["0-RTT", "resumed"]
    restart(broker)
    assert unused.connect(broker) == ("resumed" if keys == "shared" or opt_in else "full")
    warning = "is not used with `early_data`"
    broker.expect_log(warning)
    assert (warning in broker.log()) == (keys == "key_file" and not opt_in)
    assert (broker.folder / "data/.ticket-keys").exists() == (keys == "shared")


def test_tickets_survive_changed_options_but_not_another_lifetime(start):
    broker = start(listeners())
    device = QuicDevice(broker)
    for change, handshake in [
        (EARLY_DATA, "resumed"),
        ({f"{QUIC}.quic_options.max_streams": 3}, "resumed"),
        ({f"{QUIC}.ssl_options.ticket_lifetime": "361m"}, "full"),
    ]:
        assert reload(broker, change)[0] == 200
        assert device.connect(broker) == handshake
        assert QuicDevice(broker).connect(broker) == "0-RTT"
        device = QuicDevice(broker)


@pytest.mark.variant
@pytest.mark.cluster
def test_in_a_cluster_tickets_resume_on_every_node_and_after_a_restart(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, lambda _: listeners() | EARLY_DATA, shards=(1, 1, 2))
    *others, issuer = nodes
    devices = [QuicDevice(issuer), TlsDevice(issuer, TLS_1_3), TlsDevice(issuer, TLS_1_2)]

    def resume_on(node):
        handshakes = {it.connect(node) for it in devices}
        assert "0-RTT" not in handshakes, "only the issuing process can detect a replay"
        return handshakes == {"resumed"}

    until(lambda: all(map(resume_on, others)), "the other nodes have the keys", 60)
    restart(issuer)
    until(lambda: resume_on(issuer), "the restarted node has the keys", 60)
