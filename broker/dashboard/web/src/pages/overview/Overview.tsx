import { Play } from "lucide-react";
import { Link } from "react-router";
import { api } from "../../api/client";
import { LIVE, SLOW, useDownNodes, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { describeAlarm } from "../../locale/alarms";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { useTabs } from "../../ui/filters";
import { bytes, count, duration } from "../../ui/format";
import { Banner, Card, CodeBlock, Figures, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { alarmPage, alarmTone } from "./Alarms";
import { Chart } from "./Chart";
import { resample, type Step } from "./history";
import { Load } from "./Load";
import { NodeTable } from "./Nodes";

function FirstClient() {
  const listener = useGet("/listeners").data?.find((listener) => listener.type === "tcp" && listener.status.running);
  const target = `-h ${location.hostname} -p ${listener?.bind.split(":").at(-1) ?? 1883}`;
  return (
    <Card
      title={t("Connect your first client")}
      actions={<Link to="/mqtt-client">{t("Or use the MQTT client in your browser")}</Link>}
    >
      <div className="columns">
        <CodeBlock>{`mosquitto_sub ${target} -t 'demo/#'`}</CodeBlock>
        <CodeBlock>{`mosquitto_pub ${target} -t demo/1 -m hello`}</CodeBlock>
      </div>
      {canWrite() && (
        <div className="row">
          <Command
            primary
            label={t("Start the demo")}
            icon={<Play />}
            onClick={() => perform(() => api.POST("/demo"))}
          />
          <span className="grow muted">
            {t("Twelve simulated sensors with a rule, a flow and a stream. One click removes them again.")}
          </span>
        </div>
      )}
      <p className="muted">
        {t("The manual is in {packaged} (Debian package), {archived} (tarball) and {source} (source code).", {
          packaged: "/usr/share/doc/skein/guide",
          archived: "share/guide",
          source: "broker/docs/guide",
        })}
      </p>
    </Card>
  );
}

function History({ steps }: { steps: Step[] }) {
  const { times, rate, peak } = resample(steps);
  return (
    <div className="columns">
      <Chart
        title={t("Messages/s")}
        times={times}
        series={[
          [t("In"), rate("received")],
          [t("Out"), rate("sent")],
          [t("Dropped"), rate("dropped"), "/drops"],
        ]}
      />
      <Chart
        title={t("Clients")}
        times={times}
        series={[
          [t("Connected"), peak("live_connections")],
          [t("Subscriptions"), peak("subscriptions")],
        ]}
      />
      <Chart
        title={t("Bytes/s")}
        times={times}
        format={bytes}
        series={[
          [t("In"), rate("received_bytes")],
          [t("Out"), rate("sent_bytes")],
        ]}
      />
      <Chart
        title={t("Memory")}
        times={times}
        format={bytes}
        series={[
          [t("Resident"), peak("memory_used")],
          [t("Queued"), peak("waiting_bytes")],
        ]}
      />
    </div>
  );
}

export function Overview() {
  const [range, ranges] = useTabs(
    { "1h": t("1 h"), "6h": t("6 h"), "24h": t("24 h"), "72h": t("3 d"), "168h": t("7 d") },
    "range",
  );
  const current = useGet("/monitor_current", {}, { every: LIVE });
  const history = useGet("/monitor", { query: { latest: parseInt(range) * 3600 } }, { every: SLOW, keep: true });
  const { data: active, error } = useGet("/alarms", {}, { every: SLOW });
  const down = useDownNodes();
  // Several nodes raise the same alarm, and every page has its own warning about an unreachable node.
  const alarms = new Map(active?.data.map((alarm) => [alarm.name, alarm]));
  for (const name of down) alarms.delete(`node_down/${name}`);
  const { self: node, nodes = [] } = useGet("/cluster").data ?? {};
  const size = nodes.length + down.length;
  const about =
    node && current.data && t("{node}, up for {time}", { node, time: duration(current.data.node_uptime * 1000) });
  return (
    <Page
      title={t("Overview")}
      about={size > 1 ? t("{n} of {size} nodes are up", { n: nodes.length, size }) : about}
      actions={ranges}
    >
      {error && !current.error && (
        <Banner tone="warn">{t("The alarms are unknown: {reason}", { reason: error.message })}</Banner>
      )}
      {[...alarms.values()].map((alarm) => (
        <Banner key={alarm.name} tone={alarmTone(alarm)}>
          <Link to={alarmPage(alarm) ?? "/alarms"}>
            <b>{describeAlarm(alarm).title}</b>
          </Link>
          {` · ${describeAlarm(alarm).text}`}
        </Banner>
      ))}
      <Loaded query={current}>
        {(now) => (
          <>
            {now.connections === 0 && <FirstClient />}
            <Figures
              items={[
                [t("Connections"), count(now.live_connections), t("{n} sessions", { n: count(now.connections) })],
                [t("Messages in/s"), count(now.received_msg_rate), `${bytes(now.received_bytes_rate)}/s`],
                [t("Messages out/s"), count(now.sent_msg_rate), `${bytes(now.sent_bytes_rate)}/s`],
                [t("Subscriptions"), count(now.subscriptions), t("{n} topic filters", { n: count(now.topics) })],
                [t("Queued"), count(now.queued_messages), t("{n} retained", { n: count(now.retained_msg_count) })],
                [t("Broker CPU"), `${now.cpu_use}%`, bytes(now.memory_used)],
              ]}
            />
            {history.data?.some((step) => step.incomplete) && (
              <Banner tone="warn">
                {t("The charts are incomplete: they lack the history of the nodes that do not answer.")}
              </Banner>
            )}
            <Loaded query={history}>{(steps) => <History steps={steps} />}</Loaded>
            <Load others={nodes.filter((other) => other !== node)} />
            <Card flush title={t("Nodes")}>
              <NodeTable />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
