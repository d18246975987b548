import { Download } from "lucide-react";
import { download, ifMatch, readUnchanged, send, type Json } from "../../api/client";
import { useDocument } from "../../api/queries";
import { canWrite } from "../../api/session";
import { BASE_PATH } from "../../base";
import { changedValues, type Field } from "../../forms/fields";
import { Form } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { Card, CodeBlock, Page } from "../../ui/layout";
import { notify, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";

/** Sends only the keys that have changed, so that the others keep their origin. */
function Section({ section, fields }: { section: string; fields: Field[] }) {
  const settings = useDocument<Json>(`/configs/${section}`);
  const submit = async (request: Json, shown: Json) => {
    const changed = Object.entries(changedValues(fields, shown, request));
    if (changed.length > 0) {
      // The tag is that of the whole configuration, so it is read before the section is compared.
      const basis = await send<object>("GET", "/configs");
      await readUnchanged(`/configs/${section}`, shown, (current) => current, shown);
      const values = Object.fromEntries(changed.map(([name, value]) => [`${section}.${name}`, value]));
      await send("PUT", "/configs", values, ifMatch(basis));
    }
    await settings.refetch();
    notify(t("Saved"));
  };
  return (
    <Loaded stale query={settings}>
      {(initial) => <Form draft="page" readOnly={!canWrite()} initial={initial} fields={fields} submit={submit} />}
    </Loaded>
  );
}

const scrapeConfiguration = () => `scrape_configs:
  - job_name: skein
    scheme: ${location.protocol.slice(0, -1)}
    metrics_path: ${BASE_PATH}/metrics
    basic_auth: { username: API_KEY, password: API_SECRET }
    static_configs: [{ targets: ["${location.host}"] }]`;

export function Monitoring() {
  return (
    <Page title={t("Monitoring")} about={t("Send the broker's metrics to your monitoring system.")}>
      <Card
        title="Prometheus"
        actions={
          <Command
            forViewers
            label={t("Grafana dashboard")}
            icon={<Download />}
            onClick={() => perform(() => download("/prometheus/grafana_dashboard", "skein-grafana.json"))}
          />
        }
      >
        <p className="muted">{t("The endpoint is always on. Give Prometheus an API key with the role viewer:")}</p>
        <CodeBlock>{scrapeConfiguration()}</CodeBlock>
      </Card>
      <div className="columns top">
        <Card title="StatsD">
          <Section
            section="statsd"
            fields={[
              { name: "enable", label: t("Send metrics"), kind: "switch", wide: true },
              { name: "server", label: t("Server") },
              { name: "interval", label: t("Interval") },
              { name: "form", label: t("Format"), options: ["datadog", "plain"], advanced: true },
            ]}
          />
        </Card>
        <Card title="OpenTelemetry">
          <Section
            section="opentelemetry"
            fields={[
              { name: "metrics.enable", label: t("Send metrics"), kind: "switch", wide: true },
              { name: "endpoint", label: t("Collector URL") },
              { name: "metrics.interval", label: t("Interval") },
              {
                name: "logs.enable",
                label: t("Send logs (after a restart)"),
                kind: "switch",
                wide: true,
                advanced: true,
              },
            ]}
          />
        </Card>
      </div>
    </Page>
  );
}
