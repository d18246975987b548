"""ExHook against a server on grpcio."""

import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

import wire
from bridges import alarms, call, ok
from broker import HOST, free_port, until
from plugins import running, subscriber
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.integration]

proto, services = grpc.protos_and_services("exhook.proto")

HOOKS = [
    *(f"client.{name}" for name in ["connect", "connack", "connected", "disconnected", "authenticate", "authorize"]),
    *(f"client.{name}" for name in ["subscribe", "unsubscribe"]),
    *(
        f"session.{name}"
        for name in ["created", "subscribed", "unsubscribed", "resumed", "discarded", "takenover", "terminated"]
    ),
    *(f"message.{name}" for name in ["publish", "delivered", "dropped", "acked"]),
]
VALUED = ["OnClientAuthenticate", "OnClientAuthorize", "OnMessagePublish"]


class Provider:
    """Records every call. `answers` has a function for each method that does more."""

    def __init__(self, hooks, credentials=None, options=(), **answers):
        self.options = options
        self.hooks = hooks if isinstance(hooks, dict) else dict.fromkeys(hooks)
        self.answers, self.credentials, self.calls, self.port = answers, credentials, [], free_port()
        self.start()

    def __getattr__(self, method):
        def answer(request, context):
            self.calls.append((method, request))
            if method in self.answers:
                return self.answers[method](request, context)
            if method == "OnProviderLoaded":
                return proto.Hooks(hooks=[{"name": name, "topics": topics} for name, topics in self.hooks.items()])
            return proto.Valued(type="IGNORE") if method in VALUED else proto.Empty()

        return answer

    def start(self):
        self.server = grpc.server(ThreadPoolExecutor(8), options=self.options)
        services.add_HookProviderServicer_to_server(self, self.server)
        if self.credentials:
            self.server.add_secure_port(f"{HOST}:{self.port}", self.credentials)
        else:
            self.server.add_insecure_port(f"{HOST}:{self.port}")
        self.server.start()

    def stop(self):
        self.server.stop(0).wait()

    def settings(self, name="s", **more) -> dict:
        return {"name": name, "url": f"http://{HOST}:{self.port}"} | more

    def got(self, method) -> list:
        return [request for name, request in self.calls if name == method]


@pytest.fixture
def provider():
    made = []

    def one(*arguments, **more):
        made.append(Provider(*arguments, **more))
        return made[-1]

    yield one
    for each in made:
        each.stop()


def status(broker, name="s") -> dict:
    return ok(broker, "GET", f"/exhooks/{name}")["node_status"][0]


def append(mark: bytes):
    def answer(request, _context):
        message = request.message
        if message.payload == b"drop":
            message.headers["allow_publish"] = "false"
        is_last = message.payload == b"stop"
        message.payload += mark
        return proto.Valued(type="STOP_AND_RETURN" if is_last else "CONTINUE", message=message)

    return answer


@pytest.mark.core
def test_a_server_is_called_at_every_hook_point(broker, provider):
    server = provider(HOOKS)
    created = ok(broker, "POST", "/exhooks", server.settings())
    assert (created["node_status"][0]["status"], created["request_timeout"]) == ("connected", "5s")
    assert sorted(hook["name"] for hook in created["hooks"]) == sorted(HOOKS)
    persistent = {"user": "ann", "password": "pw", "props": {"session_expiry": 60}}
    client = broker.client("c", keep_alive=30, **persistent)
    client.subscribe(("t", 1))
    client.publish("nobody", "x", 1)
    broker.client("p").publish("t", b"\xff", 1)
    client.message()
    client.unsubscribe("t")
    broker.client("c", clean=False, **persistent)
    broker.client("c").disconnect()
    until(lambda: len(server.got("OnSessionTerminated")) == 2, "both sessions have ended")
    # Events are ordered only for each client.
    counts = {"OnClientConnect": 4, "OnClientConnack": 4, "OnClientDisconnected": 3}
    until(lambda: all(len(server.got(method)) >= count for method, count in counts.items()), counts)
    ok(broker, "DELETE", "/exhooks/s")
    until(lambda: len({method for method, _ in server.calls}) == 21, "every method is called")
    assert all(request.meta.sysdescr == "Skein" and request.meta.node for _, request in server.calls)

    def first(method):
        return server.got(method)[0]

    connect = next(it for it in server.got("OnClientConnect") if it.conninfo.keepalive == 30)
    assert len(server.got("OnClientConnect")) == len(server.got("OnClientConnack")) == 4
    assert (connect.conninfo.proto_ver, connect.conninfo.sockport, connect.props[0].value) == ("5", broker.port, "60")
    login = first("OnClientAuthenticate").clientinfo
    assert (login.username, login.password, login.peerhost, login.sockport) == ("ann", "pw", HOST, broker.port)
    assert [(it.type, it.topic, it.result) for it in server.got("OnClientAuthorize")][:2] == [
        (1, "t", True),
        (0, "nobody", True),
    ]
    assert (first("OnClientConnack").result_code, first("OnClientSubscribe").topic_filters[0].qos) == ("success", 1)
    published, acked = server.got("OnMessagePublish")[1].message, first("OnMessageAcked")
    assert (acked.clientinfo.clientid, getattr(acked.message, "from"), acked.message.payload) == ("c", "p", b"\xff")
    assert (acked.message.id, published.headers["peerhost"]) == (published.id, HOST)
    assert (first("OnMessageDropped").reason, first("OnSessionUnsubscribed").topic) == ("no_subscribers", "t")
    assert [it.reason for it in server.got("OnClientDisconnected")] == ["takenover", "takenover", "normal"]


def test_servers_change_messages_after_plugins_in_their_order_and_by_their_filters(broker, provider):
    for name, topics in [("a", []), ("b", ["both/#"])]:
        server = provider({"message.publish": topics}, OnMessagePublish=append(name.encode()))
        ok(broker, "POST", "/exhooks", server.settings(name))
    running(broker, hooks={"publish": ["#"]})
    reader, publisher = subscriber(broker), broker.client("p")
    for topic, payload in [("both/1", "C"), ("one", "x"), ("both/1", "drop"), ("both/1", "stop")]:
        publisher.publish(topic, payload)
    # Messages that wait for a server are not lost with their connection.
    publisher.send(wire.disconnect())
    publisher.close()
    assert reader.payloads(3) == [b"C!ab", b"xa", b"stopa"]
    ok(broker, "POST", "/exhooks/b/move", {"position": "front"})
    broker.client("p").publish("both/1", bytes(300_000), 2)
    assert reader.message().payload == bytes(300_000) + b"ba"
    (hook,) = ok(broker, "GET", "/exhooks/b/hooks")
    assert (hook["params"], hook["metrics"]["succeed"]) == ({"topics": ["both/#"]}, 2)
    assert broker.metrics()['skein_exhook_calls_succeeded_total{server="a",hook="message.publish"}'] == 5
    assert call(broker, "POST", "/exhooks", server.settings("b"))[1]["code"] == "ALREADY_EXISTS"


def test_a_hook_without_topics_is_called_for_all_but_those_of_the_broker(broker, provider):
    server = provider(["message.publish"], OnMessagePublish=append(b"!"))
    ok(broker, "POST", "/exhooks", server.settings())
    reader, publisher = subscriber(broker, "$thing/#"), broker.client("p")
    publisher.publish("$SYS/x", "x", 1)
    for payload in ["drop", "x", "drop", "y"]:
        publisher.publish("$thing/up", payload)
    assert reader.payloads(2) == [b"x!", b"y!"]
    assert {it.message.topic for it in server.got("OnMessagePublish")} == {"$thing/up"}


def test_a_user_name_that_is_only_claimed_earns_no_rights(broker, provider):
    def authenticate(request, _context):
        return proto.Valued(type=2, bool_result=True) if request.clientinfo.password == "pw" else proto.Valued(type=1)

    server = provider(
        ["client.authenticate", "client.authorize"],
        OnClientAuthenticate=authenticate,
        OnClientAuthorize=lambda it, _: proto.Valued(bool_result=it.clientinfo.username == "admin"),
    )
    ok(broker, "POST", "/exhooks", server.settings())
    assert broker.client("a", user="admin", password="pw").subscribe("t").codes == [0]
    assert broker.client("b", user="admin").subscribe("t").codes == [0x87]
    assert [it.clientinfo.anonymous for it in server.got("OnClientAuthorize")] == [False, True]


def test_a_dead_server_refuses_also_after_a_restart_until_it_is_back(start, provider):
    server = provider(
        ["client.authenticate", "client.authorize"],
        OnClientAuthenticate=lambda it, _: proto.Valued(type=2, bool_result=it.clientinfo.password == "right"),
        OnClientAuthorize=lambda it, _: proto.Valued(bool_result=it.topic == "open"),
    )
    broker = start({"exhook.servers": [server.settings()]})
    broker.dial().connect("c", 0x87, user="u", password="wrong")
    assert broker.client("c", user="u", password="right").subscribe("open", "closed").codes == [0, 0x87]
    server.stop()
    assert broker.terminate() == 0
    broker.start()
    broker.dial().connect("c", 0x88, user="u", password="right")
    until(lambda: "exhook:s" in alarms(broker), "an alarm is raised", 30, 0.1)
    assert "cannot connect" in status(broker)["reason"]
    ok(broker, "PUT", "/exhooks/s", ok(broker, "GET", "/exhooks/s") | {"failed_action": "ignore"})
    broker.client("c", user="u", password="wrong")
    server.start()
    until(lambda: status(broker)["status"] == "connected", "the server is connected again", 30, 0.05)
    broker.dial().connect("c", 0x87, user="u", password="wrong")


def test_a_message_is_delivered_or_not_acknowledged_while_its_server_is_down(broker, provider):
    servers = {name: provider(["message.publish"], OnMessagePublish=append(name.encode())) for name in "abc"}
    for name, server in servers.items():
        ok(broker, "POST", "/exhooks", server.settings(name))
    reader, publisher = subscriber(broker), broker.client("p", wire.V311)
    servers["b"].stop()
    ok(broker, "PUT", "/exhooks/b", servers["b"].settings("b", failed_action="ignore"))
    publisher.publish("t", "x", 1)
    assert reader.message().payload == b"xac"
    until(lambda: "exhook_unfiltered:b" in alarms(broker), "an alarm is raised", 30, 0.1)
    assert "exhook_unfiltered:a" not in alarms(broker)
    ok(broker, "PUT", "/exhooks/b", servers["b"].settings("b"))
    publisher.send(wire.publish("t", "x", 1, 9, version=wire.V311))
    publisher.expect_closed()
    reader.quiet()


def test_a_message_is_not_acknowledged_while_its_authorization_server_is_down(broker, provider):
    server = provider(["client.authorize"], OnClientAuthorize=lambda _it, _: proto.Valued(bool_result=False))
    ok(broker, "POST", "/exhooks", server.settings())
    old, new = broker.client("old", wire.V311), broker.client("new")
    until(lambda: new.publish("denied", "x", 1).code == 0x87, "the hook is in force")
    old.publish("denied", "x", 1)
    server.stop()
    assert new.publish("t", "x", 1).code == 0x83
    old.send(wire.publish("t", "x", 1, 9, version=wire.V311))
    old.expect_closed()


def test_an_ignored_failure_or_an_invalid_answer_is_no_denial(start, provider):
    answers = {"empty": proto.Valued(type="STOP_AND_RETURN"), "unknown": proto.Valued(type=7, bool_result=True)}
    server = provider(
        ["client.authorize"], OnClientAuthorize=lambda it, _: answers.get(it.topic, proto.Valued(type="IGNORE"))
    )
    broker = start({"authorization.no_match": "deny"})
    ok(broker, "POST", "/exhooks", server.settings(failed_action="ignore"))
    assert broker.client("c").subscribe("empty", "unknown", "other").codes == [0x83, 0x83, 0x87]


def test_a_silent_server_delays_only_the_packets_that_wait_for_it(broker, provider):
    release = threading.Event()

    def answer(request, context):
        if request.message.payload == b"error":
            context.abort(grpc.StatusCode.INTERNAL, "on purpose")
        release.wait(60)
        return proto.Valued(type="IGNORE")

    server = provider({"message.publish": ["slow"]}, OnMessagePublish=answer)
    ok(broker, "POST", "/exhooks", server.settings(request_timeout="1m"))
    reader, waiting, other = subscriber(broker), broker.client("waiting"), broker.client("other")
    assert other.publish("slow", "error", 1).code == 0x83
    waiting.publish("slow", "first")
    waiting.publish("fast", "second")
    until(lambda: len(server.got("OnMessagePublish")) == 2, "the server has the message")
    other.publish("fast", "other", 1)
    assert reader.message().payload == b"other"
    release.set()
    assert reader.payloads(2) == [b"first", b"second"]
    release.clear()
    for action, code in [("deny", 0x83), ("ignore", 0)]:
        ok(broker, "PUT", "/exhooks/s", server.settings(request_timeout="300ms", failed_action=action))
        assert other.publish("slow", "late", 1).code == code
    assert ok(broker, "GET", "/exhooks/s")["metrics"]["failed"] == 1
    release.set()


def test_calls_go_on_and_are_not_repeated_while_a_server_rotates_its_connections(broker, provider):
    release = threading.Event()

    def answer(request, context):
        if request.message.topic == "slow":
            release.wait(60)
        return append(b"!")(request, context)

    server = provider(["message.publish"], options=[("grpc.max_connection_age_ms", 700)], OnMessagePublish=answer)
    ok(broker, "POST", "/exhooks", server.settings(request_timeout="1m"))
    reader, waiting, other = subscriber(broker, "slow"), broker.client("waiting"), broker.client("other")
    waiting.publish("slow", "x")
    until(lambda: server.got("OnMessagePublish"), "a call keeps its connection open")
    codes, loads = [], len(server.got("OnProviderLoaded"))

    def has_rotated():
        codes.append(other.publish("t", "x", 1).code)
        assert codes[-1] == 0x10
        return len(server.got("OnProviderLoaded")) >= loads + 3

    try:
        until(has_rotated, "the server has had three more connections", 60)
    finally:
        release.set()
    assert (reader.message().payload, len(server.got("OnMessagePublish"))) == (b"x!", 1 + len(codes))


def test_both_sides_are_verified_over_tls(broker, provider):
    folder = certificates()
    ca, key, chain = ((folder / name).read_bytes() for name in ["ca.pem", "server.key", "server.pem"])
    credentials = grpc.ssl_server_credentials([(key, chain)], ca, require_client_auth=True)
    server = provider(["message.publish"], credentials, OnMessagePublish=append(b"!"))
    ssl = {"enable": True, "certfile": str(folder / "client.pem"), "keyfile": (folder / "client.key").read_text()}
    settings = server.settings(url=f"https://{HOST}:{server.port}", ssl=ssl)
    assert "TLS handshake failed" in ok(broker, "POST", "/exhooks", settings)["node_status"][0]["reason"]
    shown = ok(broker, "GET", "/exhooks/s")
    assert shown["ssl"]["keyfile"] == "******"
    shown["ssl"]["cacertfile"] = str(folder / "ca.pem")
    assert ok(broker, "PUT", "/exhooks/s", shown)["node_status"][0]["status"] == "connected"
    client = subscriber(broker)
    client.publish("t", "x")
    assert client.message().payload == b"x!"
