import { Play } from "lucide-react";
import { Link } from "react-router";
import { api } from "../../api/client";
import { LIVE, SLOW, useDownNodes, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { manualLink } from "../../app/help";
import { describeAlarm } from "../../locale/alarms";
import { language, t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { useTabs } from "../../ui/filters";
import { bytes, count, duration } from "../../ui/format";
import { Banner, Card, CodeBlock, Figures, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { alarmPage, alarmTone } from "./Alarms";
import { Chart } from "./Chart";
import { Headroom } from "./Headroom";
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
        <p className="muted">
          {t("The demo adds twelve simulated sensors with a rule, a flow and a stream. One click removes them again.")}
        </p>
      )}
      <Link to={manualLink(`${language() === "zh" ? "zh-CN" : "guide"}/tutorial.md`)}>
        {t("Tutorial: from an empty broker to a fleet in production")}
      </Link>
    </Card>
  );
}

/** An empty broker starts it at once. One with sessions may be in production, so it asks first. */
function StartDemo({ isEmpty }: { isEmpty: boolean }) {
  const demo = useGet("/demo", undefined, { every: SLOW }).data;
  if (!demo || demo.installed) return null;
  const label = t("Start the demo");
  const start = () => api.POST("/demo");
  const about = t(
    "The demo adds twelve simulated sensors with a rule, a flow and a stream. One click removes them again.",
  );
  return (
    <Command
      primary={isEmpty}
      label={label}
      icon={<Play />}
      onClick={() => (isEmpty ? perform(start) : confirm(label, about, start))}
    />
  );
}

function History({ steps }: { steps: Step[] }) {
  const { times, rate, peak } = resample(steps);
  // The metric `dropped` includes the messages that only rules took.
  const consumed = rate("consumed_by_rules");
  const dropped = rate("dropped").map((all, index) => all && Math.max(0, all - (consumed[index] ?? 0)));
  return (
    <div className="columns">
      <Chart
        title={t("Messages/s")}
        times={times}
        series={[
          [t("In"), rate("received")],
          [t("Out"), rate("sent")],
          [t("Dropped"), dropped, "/drops"],
          [t("To rules"), consumed, "/rules"],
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
      actions={
        <>
          {current.data && <StartDemo isEmpty={current.data.connections === 0} />}
          {ranges}
        </>
      }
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
                [
                  t("Queued"),
                  count(now.queued_messages),
                  now.queued_for_bridges > 0
                    ? t("{n} for bridges", { n: count(now.queued_for_bridges) })
                    : t("{n} retained", { n: count(now.retained_msg_count) }),
                ],
                [t("Broker CPU"), `${now.cpu_use}%`, t("{size} resident", { size: bytes(now.memory_used) })],
              ]}
            />
            <Headroom />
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
