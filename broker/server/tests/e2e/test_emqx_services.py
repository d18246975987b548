"""HTTP services and hosted Kafka settings that were written for EMQX."""

import base64
import hmac
import json
import re

import pytest

from backends import Http
from bridges import ok
from broker import until
from test_migrate import migrated
from test_published_keys import BAD_USER_NAME_OR_PASSWORD, SERVER_UNAVAILABLE

pytestmark = [pytest.mark.skein, pytest.mark.integration]
NOT_AUTHORIZED = 0x87
FORM = "application/x-www-form-urlencoded; charset=utf-8"


def test_answers_may_be_forms_and_requests_have_emqx_placeholders(start, request):
    answers = {
        "number": {"result": "allow", "is_superuser": 0, "acl": None},
        "mislabelled": (FORM, '{"result": "allow"}'),
        "root": (FORM, "result=allow&is_superuser=true"),
        "denied": (FORM, "result=deny"),
        "page": ("text/html", "no such page: /?a=b&result=allow"),
    }
    users, acl = Http(lambda fields: answers[fields["username"]]), Http(lambda _: (FORM, "result=allow"))
    request.addfinalizer(users.stop)
    request.addfinalizer(acl.stop)
    body = {"all": "${proto_name} ${access} ${mountpoint}${topic}"}
    broker = start(
        {
            "authentication": [{"backend": "http", "http": {"url": users.url()}}],
            "authorization.sources": [{"type": "http", "http": {"url": acl.url(), "body": body}}],
            "listeners.tcp.default.mountpoint": "m/${username}/",
        }
    )
    assert broker.client(user="number", password=b"p").subscribe("t").code == 0
    assert broker.client(user="mislabelled", password=b"p").publish("t", qos=1).code < 0x80
    assert broker.client(user="root", password=b"p").subscribe("t").code == 0
    assert [fields["all"] for _, _, fields in acl.asked] == ["mqtt 1 m/number/t", "mqtt 2 m/mislabelled/t"]
    broker.dial().connect(code=BAD_USER_NAME_OR_PASSWORD, user="denied", password=b"p")
    broker.expect_log("`result`")
    broker.dial().connect(code=SERVER_UNAVAILABLE, user="page", password=b"p")


def test_a_refusal_names_the_status_or_field_of_the_service(start, request):
    cases = {
        "empty": ({}, SERVER_UNAVAILABLE, "`result` is missing"),
        "created": (201, SERVER_UNAVAILABLE, "status 201"),
        "long": (413, SERVER_UNAVAILABLE, "status 413"),
        "missing": (404, SERVER_UNAVAILABLE, "`authentication[0]` answered with status 404"),
        "busy": (503, SERVER_UNAVAILABLE, "status 503"),
    }
    users = Http(lambda fields: cases[fields["username"]][0])
    request.addfinalizer(users.stop)
    broker = start({"authentication": [{"backend": "http", "http": {"url": users.url()}}]})
    broker.expect_log("backend_unusable")
    for name, (_, code, cause) in cases.items():
        broker.dial().connect(name, code=code, user=name, password=b"p")
        until(lambda name=name, cause=cause: cause in broker.cli("why", name).stdout, cause)


def test_a_service_assigns_a_whole_mount_point_but_a_client_does_not(start, request):
    prefixes = {"device": "teams/acme/", "service": "", "wild": "teams/+/", "system": "$SYS/", "a/b": None}
    users = Http(lambda fields: {"result": "allow", "client_attrs": {"prefix": prefixes[fields["username"]]}})
    request.addfinalizer(users.stop)
    authenticator = {"backend": "http", "http": {"url": users.url()}}
    settings = {
        "listeners.tcp.default.mountpoint": "${client_attrs.prefix}",
        "mqtt.client_attrs_init": [{"set_as_attr": "prefix", "expression": "username"}],
    }
    strict = start(settings | {"authentication": [authenticator]})
    strict.dial().connect(code=NOT_AUTHORIZED, user="device", password=b"p")
    strict.dial().connect("service", code=SERVER_UNAVAILABLE, user="service", password=b"p")
    until(lambda: "`client_attrs`" in strict.cli("why", "service").stdout, "the field is named")

    broker = start(settings | {"authentication": [authenticator | {"allow_mountpoint_attrs": True}]})
    service, device = (broker.client(name, user=name, password=b"p") for name in ("service", "device"))
    service.subscribe("teams/+/up")
    device.subscribe("down")
    device.publish("up", qos=1)
    assert service.message().topic == "teams/acme/up"
    service.publish("teams/acme/down", qos=1)
    assert device.message().topic == "down"
    for name in ("wild", "system", "a/b"):
        broker.dial().connect(code=NOT_AUTHORIZED, user=name, password=b"p")


@pytest.mark.parametrize("is_allowed", [False, True])
def test_an_empty_attribute_of_a_token_needs_the_key_and_is_never_the_tenant(start, is_allowed):
    secret = "s" * 32
    authenticator = {"mechanism": "jwt", "secret": secret, "allow_mountpoint_attrs": is_allowed}
    broker = start({"authentication": [authenticator], "tenants.attribute": "tenant"})
    broker.expect_log("tenants_not_isolated")

    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    for attributes, is_admitted in [
        ({"tenant": "acme"}, True),
        ({"tenant": "acme", "prefix": ""}, is_allowed),
        ({"tenant": ""}, False),
    ]:
        signed = b".".join(encoded(json.dumps(it).encode()) for it in ({"alg": "HS256"}, {"client_attrs": attributes}))
        token = signed + b"." + encoded(hmac.digest(secret.encode(), signed, "sha256"))
        broker.dial().connect(code=0 if is_admitted else BAD_USER_NAME_OR_PASSWORD, user="u", password=token)


def test_confluent_and_event_hubs_become_kafka_producers(start, tmp_path):
    (tmp_path / "emqx.conf").write_text("""
        connectors.kafka_producer.main { enable = false, bootstrap_hosts = "127.0.0.1:1" }
        connectors.confluent_producer.main {
          enable = false, bootstrap_hosts = "127.0.0.1:2", authentication { username = key, password = secret }
        }
        connectors.azure_event_hub_producer.hub {
          enable = false, bootstrap_hosts = "127.0.0.1", authentication.password = "Endpoint=sb://hub/"
          ssl.server_name_indication = servicebus.windows.net
        }
        actions.confluent_producer.out { enable = false, connector = main, parameters.topic = a }
        actions.azure_event_hub_producer.out { enable = false, connector = hub, parameters.topic = b }
        bridges.azure_event_hub_producer.old {
          enable = false, bootstrap_hosts = "127.0.0.1:3", authentication.password = p, kafka.topic = c
        }
        rule_engine.rules.r {
          sql = "SELECT * FROM \\"t\\""
          actions = ["confluent_producer:out", "azure_event_hub_producer:out", "azure_event_hub_producer:old"]
        }
    """)
    text = migrated(tmp_path, "emqx", "emqx.conf")
    sections = re.findall(r"^(?:actions|connectors|rule_engine)\b.*\n(?:[ }\]].*\n)*", text, re.MULTILINE)
    broker, found = start(text="".join(sections)), []
    for name in ok(broker, "GET", "/rules/r")["actions"]:
        action = ok(broker, "GET", f"/actions/{name}")
        connector = ok(broker, "GET", f"/connectors/kafka_producer:{action['connector']}")
        sasl = connector["authentication"]
        assert connector["ssl"]["enable"] and sasl["mechanism"] == "plain"
        found.append((action["parameters"]["topic"], connector["bootstrap_hosts"], sasl["username"]))
    assert found == [
        ("a", "127.0.0.1:2", "key"),
        ("b", "127.0.0.1:9093", "$ConnectionString"),
        ("c", "127.0.0.1:3", "$ConnectionString"),
    ]
