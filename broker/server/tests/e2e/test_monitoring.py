"""Monitoring systems of other people's: Prometheus, which asks; a StatsD server and a collector of OpenTelemetry, which are told."""

import json
import shutil
import socket
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from google.protobuf import json_format
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

import wire
from bridges import action, connector, ok, rule as add_rule
from broker import HOST, free_port, until
from test_access import Files
from unpacked import program

pytestmark = [pytest.mark.skein, pytest.mark.management]
SHIPPED = Path(__file__).parents[3] / "docs" / "observability"


def promtool(*arguments, text=None, folder=SHIPPED):
    ran = subprocess.run([program("promtool"), *arguments], input=text, capture_output=True, text=True, cwd=folder, timeout=60)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_shipped_rules_say_what_they_should():
    promtool("check", "config", "prometheus.yml")
    promtool("test", "rules", "alerts-test.yml")


def test_figures_are_named_as_prometheus_wants(broker):
    promtool("check", "metrics", text=broker.get("/metrics"))


class Prometheus:
    """A process with a port and a folder of its own, which watches one broker."""

    def __init__(self, folder, broker, *flags):
        self.port, self.log = free_port(), open(folder / "prometheus.log", "wb")
        shutil.copy(SHIPPED / "alerts.yml", folder)
        config = (SHIPPED / "prometheus.yml").read_text().replace("15s", "1s").replace("127.0.0.1:18083", f"{HOST}:{broker.api_port}")
        (folder / "prometheus.yml").write_text(config)
        command = [program("prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
        command += [f"--web.listen-address={HOST}:{self.port}", *flags]
        self.process = subprocess.Popen(command, cwd=folder, stdout=self.log, stderr=self.log)

    def ask(self, path, **query):
        url = f"http://{HOST}:{self.port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(url, timeout=20) as answer:
            return json.load(answer)["data"]

    def value(self, query):
        """What a query finds, or nothing while it can't be asked."""
        try:
            return self.ask("query", query=query)["result"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # It reads its data.
                return []
            raise AssertionError(f"{query}: {error.read().decode()}") from error
        except OSError:
            return []

    def end(self):
        self.process.terminate()
        self.process.wait(20)
        self.log.close()


def rules_of(prometheus):
    """What the rules ask, by their names; none while it starts."""
    try:
        groups = prometheus.ask("rules")["groups"]
    except OSError:
        return None
    return {rule["name"]: rule["query"] for group in groups for rule in group["rules"]}


@pytest.mark.config({"api.metrics_without_key": HOST, "node.shards": 2})
def test_a_real_prometheus_shows_all_that_the_dashboard_and_the_rules_want(broker, tmp_path):
    connector(broker, "http", {"url": f"http://{HOST}:{broker.api_port}"})
    action(broker, "http", {})
    add_rule(broker, 'SELECT * FROM "unused"', "http:a")
    ok(broker, "POST", "/queues", {"name": "jobs", "topic_filter": "a"})
    prometheus = Prometheus(tmp_path, broker)
    try:
        until(lambda: prometheus.value('up{job="skein"} == 1'), "it is scraped", 30, 0.2)
        client = broker.client("c", props={"session_expiry": 60})
        client.subscribe(("a", 1))
        broker.client("p").publish("a", "x", 1)
        dashboard = json.loads((SHIPPED / "grafana-dashboard.json").read_text())
        names = {variable["name"] for variable in dashboard["templating"]["list"]}
        assert names == {"datasource", "job", "instance"}
        assert len({panel["id"] for panel in dashboard["panels"]}) == len(dashboard["panels"]) > 20
        queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
        for query in queries + [dashboard["annotations"]["list"][0]["expr"].removesuffix(" > 0")]:
            query = query.replace("$job", "skein").replace("$instance", ".*").replace("$__rate_interval", "10s")
            assert "$" not in query
            if "skein_cluster_" in query:
                # Prometheus parses it here, and test_cluster_demo.py finds its metric on a cluster.
                assert prometheus.ask("query", query=query)["result"] == []
                continue
            until(lambda: prometheus.value(query), f"there is something to show for {query}", 20, 0.2)
        until(lambda: all(rule["health"] != "unknown" for rule in prometheus.ask("rules")["groups"][0]["rules"]), "the rules are evaluated", 20, 0.2)
        rules = prometheus.ask("rules")["groups"][0]["rules"]
        assert len(rules) > 5 and all(rule["health"] == "ok" for rule in rules), rules
        for rule in rules:
            # Whatever a rule compares has to be there; alarms are there only while something is the matter.
            for name in {word for word in rule["query"].replace("(", " ").replace("[", " ").split() if word.startswith(("mqtt_", "skein_"))}:
                name = name.split("{")[0]
                assert name == "skein_alarm" or prometheus.value(name), name
    finally:
        prometheus.end()


@pytest.mark.parametrize("free", [1, 1000])
def test_whoever_guesses_at_passwords_sets_off_an_alert(start, tmp_path, free):
    """Whether he has to wait after one or may go on."""
    limits = {"api.metrics_without_key": HOST, "authentication_settings.wrong_passwords.free": free}
    broker = Files(start, tmp_path, **limits).broker
    prometheus = Prometheus(tmp_path, broker)
    try:
        rules = until(lambda: rules_of(prometheus), "it has read its rules", 30, 0.2)
        # Ten minutes of guesses are too many for a test.
        query = rules["SkeinRefusesClients"].replace("[10m]", "[10s]")
        assert "[10s]" in query

        guesses = iter(range(1 << 30))

        def guess():
            for _ in range(5):
                client = broker.dial()
                client.send(wire.connect(wire.V5, "guest", user="alice", password=b"%d" % next(guesses)))
                assert client.expect(wire.CONNACK).code in (0x86, 0x9F)
                client.close()
            return prometheus.value(query)

        assert not prometheus.value(query)
        until(guess, "the rule holds", 30, 0.1)
    finally:
        prometheus.end()


@pytest.mark.config({"api.metrics_without_key": HOST, "node.shards": 2})
def test_a_real_prometheus_keeps_native_histograms(broker, tmp_path):
    prometheus = Prometheus(tmp_path, broker, "--enable-feature=native-histograms")
    try:
        broker.client("c", props={"session_expiry": 60}).subscribe(("a", 1))
        publisher = broker.client("p")
        for _ in range(20):
            publisher.publish("a", "x", 1)
        for name in "connect delivery shard_turn store_group_latency".split():
            histogram = f"sum(skein_{name}_seconds)"
            until(lambda: prometheus.value(f"histogram_count({histogram}) > 0"), f"{name} is a native histogram", 30, 0.2)
            [quantile] = prometheus.value(f"histogram_quantile(0.5, {histogram})")
            assert 0 <= float(quantile["value"][1]) < 10, name
        until(lambda: prometheus.value("histogram_count(skein_delivery_seconds) == 20"), "every message is counted", 20, 0.2)
        assert not prometheus.value("skein_delivery_seconds_bucket")
    finally:
        prometheus.end()


def test_figures_need_a_key_unless_somebody_said_otherwise(start):
    def code(broker, key=""):
        try:
            broker.ask("GET", "/metrics", key=key)
        except urllib.error.HTTPError as error:
            return error.code
        return 200

    closed, elsewhere = start(), start({"api.metrics_without_key": ["192.0.2.0/24"]})
    here = start({"api.metrics_without_key": ["192.0.2.0/24", "127.0.0.0/8"]})
    assert [code(broker) for broker in (closed, elsewhere, here)] == [401, 401, 200]
    assert code(closed, None) == 200


@pytest.mark.core_case("plain")
@pytest.mark.parametrize("form", ["datadog", "plain"])
def test_a_statsd_server_is_told_what_has_come(start, form):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((HOST, 0))
        server.settimeout(20)
        settings = {"enable": True, "server": f"{HOST}:{server.getsockname()[1]}", "interval": "1s", "form": form, "prefix": "x."}
        settings = {f"statsd.{name}": value for name, value in settings.items()}
        broker = start(settings | ({"statsd.tags": {"env": "test"}} if form == "datadog" else {}))
        # The server is gone before the broker is.
        broker.expect_log("Could not export")
        client = broker.client("c")
        for _ in range(7):
            client.publish("a", "x", 1)
        tags = "|#env:test" if form == "datadog" else ""
        received, connected = 0, False
        while received < 7 or not connected:
            for line in server.recv(2000).decode().splitlines():
                value, kind = line.rsplit(":", 1)[1].split("|")[:2] if not tags else line.split("|#")[0].rsplit(":", 1)[1].split("|")
                assert kind in "cg" and float(value) >= 0, line
                if line.startswith("x.mqtt_messages_received:"):
                    received += int(value)
                connected |= line == f"x.mqtt_live_connections:1|g{tags}"
        assert received == 7


class Collector(HTTPServer):
    """Takes what it is told if the definitions of OpenTelemetry allow it."""

    KINDS = {"/v1/metrics": ExportMetricsServiceRequest, "/v1/logs": ExportLogsServiceRequest, "/v1/traces": ExportTraceServiceRequest}

    def __init__(self):
        super().__init__((HOST, 0), Taker)
        self.told = []
        self.refusals = []
        self.thread = threading.Thread(target=self.serve_forever)
        self.thread.start()

    def all(self, kind):
        return [said for said in self.told if isinstance(said, kind)]

    def end(self):
        self.shutdown()
        self.thread.join()
        self.server_close()


class Taker(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if len(body) < int(self.headers["Content-Length"]):
            return  # The broker stopped during an export.
        assert self.headers["x-key"] == "secret"
        try:
            request = json_format.Parse(body, self.server.KINDS[self.path]())
            status = self.server.refusals.pop() if self.server.refusals else 200
            self.server.told.append(request if status == 200 else (status, request))
            self.send_response(status)
        except json_format.ParseError as error:
            self.server.told.append(error)
            self.send_response(400)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.mark.core
def test_a_collector_is_told_figures_and_log_records(start):
    collector = Collector()
    try:
        settings = {"endpoint": f"http://{HOST}:{collector.server_port}", "headers": {"x-key": "secret"}, "metrics.enable": True}
        settings |= {"metrics.interval": "1s", "logs.enable": True}
        broker = start({f"opentelemetry.{name}": value for name, value in settings.items()})
        broker.client("c").publish("a", "x", 1)

        def received():
            for said in collector.all(ExportMetricsServiceRequest):
                resource = said.resource_metrics[0]
                assert {it.key: it.value.string_value for it in resource.resource.attributes}["service.name"] == "skein"
                metrics = {metric.name: metric for metric in resource.scope_metrics[0].metrics}
                if metrics["mqtt_messages_received"].sum.data_points[0].as_int == 1:
                    return metrics
            return None

        metrics = until(received, "the message is counted", 20)
        assert metrics["mqtt_live_connections"].gauge.data_points[0].as_int == 1
        spread = metrics["skein_store_group_latency_seconds"].histogram.data_points[0]
        assert len(spread.bucket_counts) == len(spread.explicit_bounds) + 1 and sum(spread.bucket_counts) == spread.count
        broker.stop()
        logs = [record for said in collector.all(ExportLogsServiceRequest) for record in said.resource_logs[0].scope_logs[0].log_records]
        messages = [record.body.string_value for record in logs]
        assert "Skein is starting" in messages and messages[-1] == "Skein has stopped"
        assert not collector.all(json_format.ParseError), collector.all(json_format.ParseError)
    finally:
        collector.end()


def test_a_collector_that_is_away_holds_nobody_up(start):
    settings = {"endpoint": f"http://{HOST}:{free_port()}", "metrics.enable": True, "metrics.interval": "1s", "logs.enable": True}
    broker = start({f"opentelemetry.{name}": value for name, value in settings.items()})
    broker.expect_log("Could not export")
    until(lambda: "Could not export" in broker.log(), "it says so", 20)
    broker.client("c").quiet()


def test_a_collector_is_told_how_messages_pass(start):
    collector = Collector()
    try:
        settings = {"endpoint": f"http://{HOST}:{collector.server_port}", "headers": {"x-key": "secret"}, "trace_topics": ["followed/#"]}
        broker = start({f"opentelemetry.{name}": value for name, value in settings.items()})
        subscriber, publisher = broker.client("s"), broker.client("p")
        subscriber.subscribe(("#", 1))
        trace, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
        properties = {"user": [("traceparent", f"00-{trace}-{parent}-01")]}

        def spans():
            # The collector's wish may come after the first messages.
            publisher.publish("followed/a", "x", 1, props=properties)
            publisher.publish("other", "x", 1, props=properties)
            found = [span for said in collector.all(ExportTraceServiceRequest) for span in said.resource_spans[0].scope_spans[0].spans]
            return {span.name: span for span in found} if len(found) > 1 else None

        found = until(spans, "they are told", 20, 0.2)
        assert set(found) == {"receive followed/a", "send followed/a"}
        # The protocol has these in hexadecimal, where all others that speak of it in JSON have base64.
        assert all(span.trace_id == b64decode(trace) for span in found.values())

        broker.expect_log("monitoring_down")
        collector.refusals.append(503)
        publisher.publish("followed/b", "x", 1, props=properties)
        [(_, refused)] = until(lambda: collector.all(tuple), "a request is refused")
        until(lambda: refused in collector.told, "it is sent again")
        # It would warn if the collector stopped first.
        broker.stop()
    finally:
        collector.end()
