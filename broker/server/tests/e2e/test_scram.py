"""Enhanced authentication with SCRAM, against an implementation that other people wrote."""

import hashlib
import hmac
import subprocess

import pytest
import scramp

import wire
from backends import Http
from broker import binary

pytestmark = [pytest.mark.skein, pytest.mark.access]
CONTINUE, REAUTHENTICATE = 0x18, 0x19
PROTOCOL_ERROR, BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, BAD_METHOD, RATE_EXCEEDED = 0x82, 0x86, 0x87, 0x8C, 0x9F
SERVER_UNAVAILABLE = 0x88
METHODS = {"SCRAM-SHA-256": "scram-sha256", "SCRAM-SHA-512": "scram-sha512"}
PASSWORD = "p\u00e4ss w\u00f6rd"


def auth(code, method, data=None):
    props = {"authentication_method": method} | ({} if data is None else {"authentication_data": data})
    return wire.packet(wire.AUTH, 0, bytes([code]) + wire.properties(props))


def users(idle, **more):
    """A broker whose users may use SCRAM, or not."""
    lines = ["plain:$plain$x"]
    for method, hash_ in METHODS.items():
        made = subprocess.run(
            [binary(), "users", "hash", method[-3:], "--hash", hash_, *(["--superuser"] if method.endswith("512") else [])],
            input=PASSWORD.encode(), capture_output=True, check=True,
        )
        lines.append(made.stdout.decode().strip())
    (idle.folder / "users").write_text("\n".join(lines) + "\n")
    (idle.folder / "acl").write_text("allow user 256 publish own/${username}\n")
    idle.settings |= {"authentication": [{"file": str(idle.folder / "users")} | more], "authorization.sources": [{"path": str(idle.folder / "acl")}]}
    return idle.start()


def begin(client, method, user, password=PASSWORD, client_id="c", **arguments):
    """CONNECT, and the client's side of the conversation after the server's first answer."""
    scram = scramp.ScramClient([method], user, password)
    props = {"authentication_method": method, "authentication_data": scram.get_client_first()} | arguments.pop("props", {})
    client.send(wire.connect(wire.V5, client_id, props=props, **arguments))
    challenge = client.expect(wire.AUTH)
    assert challenge.code == CONTINUE and challenge.get("authentication_method") == method
    scram.set_server_first(challenge.get("authentication_data").decode())
    return scram


def connect(client, method, user, **arguments):
    scram = begin(client, method, user, **arguments)
    client.send(auth(CONTINUE, method, scram.get_client_final()))
    connack = client.expect(wire.CONNACK)
    if connack.code == 0:
        assert connack.get("authentication_method") == method
        # The server proves that it knows the user, too.
        scram.set_server_final(connack.get("authentication_data").decode())
    client.connack = connack
    return connack


@pytest.mark.core_case("SCRAM-SHA-512")
@pytest.mark.parametrize("method", METHODS)
def test_a_client_proves_who_it_is_without_its_password(idle, method):
    broker, user = users(idle), method[-3:]
    client = broker.dial()
    assert connect(client, method, user).code == 0
    assert client.publish(f"own/{user}", b"", 1).code in (0, 0x10)
    assert (client.publish("other", b"", 1).code == NOT_AUTHORIZED) == (user == "256"), "the other is a superuser"
    # The same users may send their passwords.
    assert broker.client("d", user=user, password=PASSWORD.encode()).connack.code == 0


def test_who_does_not_know_the_password_stays_outside(idle):
    broker = users(idle)
    method = "SCRAM-SHA-256"
    for user, password in (("256", "wrong"), ("nobody", PASSWORD), ("plain", "x"), ("512", PASSWORD)):
        client = broker.dial()
        assert connect(client, method, user, password=password).code == BAD_USER_NAME_OR_PASSWORD, user
        client.expect_closed()
    for method in ("SCRAM-SHA-1", "GSSAPI", ""):
        client = broker.dial()
        client.send(wire.connect(wire.V5, "c", props={"authentication_method": method, "authentication_data": b"n,,n=256,r=x"}))
        assert client.expect(wire.CONNACK).code == BAD_METHOD
        client.expect_closed()


def test_guessing_by_scram_is_slow_as_well(idle):
    idle.settings["authentication_settings.wrong_passwords.free"] = 2
    idle.settings["authentication_settings.wrong_passwords.delay"] = "30s"
    broker = users(idle)
    method, codes = "SCRAM-SHA-256", []
    for _ in range(3):
        codes.append(connect(broker.dial(), method, "256", password="guess").code)
    client = broker.dial()
    scram = scramp.ScramClient([method], "256", PASSWORD)
    client.send(wire.connect(wire.V5, "c", props={"authentication_method": method, "authentication_data": scram.get_client_first()}))
    assert codes == [BAD_USER_NAME_OR_PASSWORD] * 3 and client.expect(wire.CONNACK).code == RATE_EXCEEDED


def test_steps_that_do_not_belong_there(idle):
    broker, method = users(idle), "SCRAM-SHA-256"
    for packet in (auth(CONTINUE, "SCRAM-SHA-512", b"x"), auth(REAUTHENTICATE, method, b"x")):
        client = broker.dial()
        begin(client, method, "256")
        client.send(packet)
        assert client.expect(wire.CONNACK).code == PROTOCOL_ERROR
        client.expect_closed()
    for packet in (wire.PING, wire.publish("t"), wire.connect(wire.V5, "c"), wire.disconnect()):
        client = broker.dial()
        begin(client, method, "256")
        client.send(packet)
        client.expect_closed()
    client = broker.dial()
    client.send(auth(CONTINUE, method, b"x"))
    client.expect_closed()


def test_a_client_proves_itself_anew(idle):
    broker, method = users(idle), "SCRAM-SHA-256"
    other = broker.client("d", user="512", password=PASSWORD.encode())
    client = broker.dial()
    connect(client, method, "256")

    def again(user, password=PASSWORD):
        scram = scramp.ScramClient([method], user, password)
        client.send(auth(REAUTHENTICATE, method, scram.get_client_first()))
        scram.set_server_first(client.expect(wire.AUTH).get("authentication_data").decode())
        # Everything goes on meanwhile.
        assert client.publish("own/256", b"", 1).code in (0, 0x10)
        client.quiet()
        client.send(auth(CONTINUE, method, scram.get_client_final()))
        return scram

    for _ in range(2):
        scram = again("256")
        done = client.expect(wire.AUTH)
        assert done.code == 0 and done.get("authentication_method") == method
        scram.set_server_final(done.get("authentication_data").decode())
        client.quiet()
    again("256", "wrong")
    client.expect_disconnect(NOT_AUTHORIZED)
    # Without a method in CONNECT there is none later.
    other.send(auth(REAUTHENTICATE, method, b"n,,n=512,r=x"))
    other.expect_disconnect(PROTOCOL_ERROR)


def test_sessions_wills_and_assigned_names_are_as_always(idle):
    broker, method = users(idle), "SCRAM-SHA-256"
    client = broker.dial()
    connack = connect(client, method, "256", client_id="")
    assert connack.get("assigned_client_id")
    client = broker.dial()
    connect(client, method, "256", clean=False, props={"session_expiry": 100}, will=wire.Will("own/256", b"gone"))
    client.close()
    client = broker.dial()
    assert connect(client, method, "256", clean=False).session_present
    client = broker.dial()
    assert connect(client, method, "256", client_id="e", will=wire.Will("other", b"x")).code == NOT_AUTHORIZED


def test_passwords_need_not_be_taken(idle):
    broker = users(idle, mechanism="scram")
    assert connect(broker.dial(), "SCRAM-SHA-256", "256").code == 0
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="256", password=PASSWORD.encode())


def keys(password, salt, iterations):
    """What a server keeps of a password, RFC 5802 section 3."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)
    client_key, server_key = (hmac.digest(salted, text, "sha256") for text in (b"Client Key", b"Server Key"))
    return {"salt": salt.hex(), "stored_key": hashlib.sha256(client_key).hexdigest(), "server_key": server_key.hex()}


def test_a_server_elsewhere_keeps_what_proves_users(idle):
    method, kept = "SCRAM-SHA-256", keys(PASSWORD, b"salt" * 5, 5000)
    server = Http(lambda fields: kept | {"is_superuser": True} if fields["username"] == "ann" else 404)
    (idle.folder / "acl").write_text("allow all publish nothing\n")
    idle.settings |= {
        "authentication": [
            {
                "mechanism": "scram",
                "backend": "http",
                "http": {"url": server.url("/keys")},
                "password_hash_algorithm": {"iterations": 5000, "salt_bytes": 20},
                "questions": {"timeout": "2s"},
            }
        ],
        "authorization.sources": [{"path": str(idle.folder / "acl")}],
    }
    broker = idle.start()
    client = broker.dial()
    assert connect(client, method, "ann").code == 0
    assert [asked[2] for asked in server.asked] == [{"clientid": "c", "username": "ann", "peerhost": "127.0.0.1"}]
    assert client.publish("other", b"", 1).code in (0, 0x10), "no rule binds her"
    for user, password in (("ann", "wrong"), ("nobody", PASSWORD)):
        assert connect(broker.dial(), method, user, password=password).code == BAD_USER_NAME_OR_PASSWORD, user
    broker.dial().connect("d", code=BAD_USER_NAME_OR_PASSWORD, user="ann", password=PASSWORD.encode())

    def told(user):
        """Salt and rounds."""
        client = broker.dial()
        props = {"authentication_method": method, "authentication_data": f"n,,n={user},r=x".encode()}
        client.send(wire.connect(wire.V5, "c", props=props))
        _, salt, rounds = client.expect(wire.AUTH).get("authentication_data").decode().split(",")
        return salt, rounds

    known, unknown = told("ann"), told("nobody")
    assert unknown == told("nobody") != told("somebody")
    assert (len(known[0]), known[1]) == (len(unknown[0]), unknown[1]) and known[1] == "i=5000"
    server.hangs = True
    client = broker.dial()
    props = {"authentication_method": method, "authentication_data": b"n,,n=ann,r=x"}
    client.send(wire.connect(wire.V5, "c", props=props))
    assert client.expect(wire.CONNACK).code == SERVER_UNAVAILABLE
    server.stop()
