"""Gateways through the REST API and the command line."""

import json

import pytest

from bridges import OPEN_ACCESS, ok
from broker import HOST, free_port, until
from test_api import api, run
from test_gateway_stomp import Raw, login, serve

pytestmark = [pytest.mark.skein, pytest.mark.transports]


def test_a_gateway_is_loaded_changed_and_stopped_at_run_time(start):
    broker, port, second = start(), free_port(), free_port()
    broker.expect_log("config_refused")
    names = ["stomp", "mqttsn", "coap", "lwm2m"]
    assert [(it["name"], it["status"]) for it in api(broker, "GET", "/gateways")[1]] == [(n, "unloaded") for n in names]
    assert api(broker, "GET", "/gateways/other")[0] == 404
    listener = {"type": "tcp", "name": "default", "bind": f"{HOST}:{port}"}
    assert api(broker, "PUT", "/gateways/stomp", {"listeners": [listener]}) == (200, None)
    assert api(broker, "PUT", "/gateways/stomp", {"frame": {"max_headers": 1}}) == (200, None)
    assert "more than 1 headers" in login(port, "a", "b")
    shown = api(broker, "GET", "/gateways/stomp")[1]
    assert (shown["status"], shown["listeners"][0]["id"]) == ("running", "stomp:tcp:default")
    shown["frame"]["max_headers"] = 10
    assert api(broker, "PUT", "/gateways/stomp", shown) == (200, None)
    code, problem = api(broker, "PUT", "/gateways/stomp", {"frame": {"max_header": 1}})
    assert (code, "max_headers" in problem["message"]) == (400, True)

    added = listener | {"name": "b.c", "bind": f"{HOST}:{second}"}
    assert api(broker, "POST", "/gateways/stomp/listeners", added)[1]["running"]
    assert api(broker, "POST", "/gateways/stomp/listeners", added)[0] == 409
    assert api(broker, "PUT", "/gateways/stomp/listeners/stomp:tcp:b.c", {"mountpoint": "m/"})[1]["mountpoint"] == "m/"
    raw = Raw(second)
    assert raw.frame().startswith("CONNECTED")
    assert api(broker, "DELETE", "/gateways/stomp/listeners/stomp:tcp:b.c") == (200, None)
    assert "AdministrativeAction" in raw.frame()
    assert [it["id"] for it in api(broker, "GET", "/listeners")[1]] == ["tcp:default"]

    assert run(broker, "gateways", "stop", "stomp") == "stomp is stopped\n"
    broker.stop()
    broker.start()
    with pytest.raises(ConnectionRefusedError):
        Raw(port)
    run(broker, "gateways", "start", "stomp")
    assert run(broker, "gateways").splitlines()[1].split() == ["stomp", "running", "0", f"tcp://{HOST}:{port}"]
    assert login(port, "a", "b").startswith("CONNECTED")


def test_clients_are_listed_and_disconnected(start):
    broker, port = serve(start)
    broker.client("mqtt")
    connect = b"CONNECT\naccept-version:1.1\nlogin:ada\nclient-id:c\n\n\0"
    subscribe = b"SUBSCRIBE\nid:1\ndestination:a/+\nreceipt:r\n\n\0"
    raw = Raw(port, connect)
    raw.frame()
    raw.ask(subscribe)
    page = api(broker, "GET", "/gateways/stomp/clients")[1]
    expected = {"clientid": "c", "username": "ada", "proto_name": "STOMP", "proto_ver": "1.1", "connected": True}
    assert (page["meta"]["count"], len(page["data"])) == (1, 1)
    assert expected.items() <= page["data"][0].items()
    assert api(broker, "GET", "/clients/c")[1]["proto_name"] == "STOMP"
    assert [it["topic"] for it in api(broker, "GET", "/gateways/stomp/clients/c/subscriptions")[1]] == ["a/+"]
    assert api(broker, "DELETE", "/gateways/stomp/clients/c/subscriptions/a%2F%2B") == (200, None)
    assert api(broker, "GET", "/gateways/stomp/clients/c/subscriptions")[1] == []
    assert api(broker, "POST", "/gateways/stomp/clients/c/read")[1]["message"] == "the gateway has no such command"
    for path in ("stomp/clients/mqtt", "coap/clients/c"):
        assert api(broker, "DELETE", f"/gateways/{path}")[0] == 404
    assert run(broker, "gateways", "clients", "stomp").splitlines()[1].split()[:2] == ["c", "ada"]
    assert json.loads(run(broker, "gateways", "metrics", "stomp", "--json"))["bytes_received"] == len(
        connect + subscribe
    )
    assert api(broker, "DELETE", "/gateways/stomp/clients/c") == (200, None)
    assert "AdministrativeAction" in raw.frame()
    until(lambda: api(broker, "GET", "/gateways/stomp")[1]["current_connections"] == 0, "the client is gone")


def test_authentication_is_set_and_removed_at_run_time(start):
    broker, port = serve(start)
    broker.expect_log("denied|refused")
    path = "/gateways/stomp/authentication"
    assert api(broker, "GET", path) == (200, None)
    authenticator = {"mechanism": "password_based", "backend": "built_in_database"}
    shown = api(broker, "POST", path, authenticator)[1]
    assert authenticator.items() <= shown.items()
    assert api(broker, "PUT", path, shown) == (200, shown)
    assert api(broker, "POST", f"{path}/users", {"user_id": "ada", "password": "a long secret"})[0] == 200
    assert [user["user_id"] for user in api(broker, "GET", f"{path}/users")[1]["data"]] == ["ada"]
    assert login(port, "ada", "a long secret").startswith("CONNECTED")
    assert "Login failed" in login(port, "ada", "wrong")
    assert "Login failed" in Raw(port).frame()
    broker.client("anonymous")
    assert "authentication ends on stomp:tcp:" in api(broker, "DELETE", path)[1]["message"]
    ok(broker, "DELETE", path, None, OPEN_ACCESS)
    assert Raw(port).frame().startswith("CONNECTED")
