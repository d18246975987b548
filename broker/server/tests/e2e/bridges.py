"""Drives connectors, actions, sources and rules through the API."""

import json
import urllib.error
import urllib.request

from broker import Broker, until

# Short pauses between retries and health checks.
QUICK = {"health_check_interval": "200ms"}
# Confirms a change that ends authentication or the ACL.
OPEN_ACCESS = {"Skein-Confirm": "open-access"}
# The same header confirms a change that deletes stored messages.
CONFIRMED = OPEN_ACCESS


def exchange(broker: Broker, method: str, path: str, body=None, headers=None):
    """The status, the JSON and the headers of the response."""
    request = broker.request(method, f"/api/v5{path}", body)
    request.headers |= headers or {}
    try:
        response = urllib.request.urlopen(request, timeout=30)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, json.loads(response.read() or "null"), response.headers


def call(broker: Broker, method: str, path: str, body=None, headers=None):
    """The error status (200 for any success) and the JSON of the response."""
    status, answer, _ = exchange(broker, method, path, body, headers)
    return 200 if status < 300 else status, answer


def ok(broker: Broker, method: str, path: str, body=None, headers=None):
    """The JSON of a response that must be a success."""
    status, answer = call(broker, method, path, body, headers)
    assert status == 200, answer
    return answer


def connector(broker: Broker, kind: str, settings: dict, name: str = "c") -> dict:
    broker.expect_log("bridge_down")
    return ok(broker, "POST", "/connectors", {"type": kind, "name": name, "resource_opts": QUICK} | settings)


def action(broker: Broker, kind: str, parameters: dict, name: str = "a", options=None, **more) -> dict:
    """Creates an action on the connector `c`. `options` are its `resource_opts`."""
    body = {"type": kind, "name": name, "connector": "c", "parameters": parameters}
    return ok(broker, "POST", "/actions", body | {"resource_opts": QUICK | (options or {})} | more)


def source(broker: Broker, kind: str, parameters: dict, name: str = "s", **more) -> dict:
    """Creates a source on the connector `c`."""
    body = {"type": kind, "name": name, "connector": "c", "parameters": parameters, "resource_opts": QUICK}
    return ok(broker, "POST", "/sources", body | more)


def rule(broker: Broker, sql: str, *actions, name: str = "r") -> dict:
    return ok(broker, "POST", "/rules", {"id": name, "sql": sql, "actions": list(actions)})


def republish(topic: str, **more) -> dict:
    """A rule action that republishes at QoS 1."""
    return {"function": "republish", "args": {"topic": topic, "qos": 1} | more}


def await_status(broker: Broker, path: str, status: str = "connected", reason: str = "") -> dict:
    """Waits until `path`, such as `/actions/http:a`, has `status` with `reason` in its `status_reason`."""
    seen = {}

    def has_status():
        seen["last"] = item = ok(broker, "GET", path)
        return item["status"] == status and reason in item.get("status_reason", "")

    until(has_status, seen, 40, pause=0.05)
    return seen["last"]


def await_metrics(broker: Broker, path: str, expected: dict) -> dict:
    """Waits until the metrics of `path` have the `expected` values, and returns all of them."""
    seen = {}

    def has_values():
        seen["last"] = metrics = ok(broker, "GET", f"{path}/metrics")["metrics"]
        return expected.items() <= metrics.items()

    until(has_values, (expected, seen), 60, pause=0.05)
    return seen["last"]


def alarms(broker: Broker) -> list[str]:
    """The names of the active alarms."""
    return [alarm["name"] for alarm in ok(broker, "GET", "/alarms?activated=true")["data"]]
