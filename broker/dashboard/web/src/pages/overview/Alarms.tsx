import { Link } from "react-router";
import { api, url, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { describeAlarm } from "../../locale/alarms";
import { t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { useTabs } from "../../ui/filters";
import { duration, time } from "../../ui/format";
import { Card, Details, Page, Status } from "../../ui/layout";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { Webhooks } from "./Webhooks";

/** The page that has the cause. */
export function alarmPage({ code, args }: Schemas["Alarm"]) {
  const subject = args?.subject ?? "";
  if (code === "dead_letters" && subject.startsWith("rule:"))
    return url`/rules/editor?id=${subject.slice("rule:".length)}`;
  if (["action", "action_buffer", "action_failing", "dead_letters"].includes(code))
    return url`/actions/detail?id=${subject}`;
  if (["messages_dropped", "queue_full", "waiting_full", "subscriptions_revoked"].includes(code)) return "/drops";
  if (code === "rule_failing") return url`/rules/editor?id=${subject}`;
  const pages: Partial<Record<typeof code, string>> = {
    backend_down: subject.startsWith("gateway")
      ? "/gateways"
      : subject.startsWith("authorization")
        ? "/authorization"
        : "/authentication",
    certificate_expires: "/certificates",
    clients_congested: "/clients?sort=mqueue_len",
    connector: "/connectors",
    connects_failing: "/refusals",
    deliveries_failing: "/drops",
    exhook: "/plugins",
    node_down: "/nodes",
    node_not_ready: "/nodes",
    partitions_unavailable: "/nodes",
    partitions_under_replicated: "/nodes",
    too_few_racks: "/nodes",
    plugin: "/plugins",
    publishes_denied: "/drops",
    publishes_failing: "/drops",
    source: "/sources",
  };
  return pages[code];
}

export const alarmTone = ({ severity }: Schemas["Alarm"]) => (severity === "critical" ? "bad" : "warn");

function Name({ alarm }: { alarm: Schemas["Alarm"] }) {
  const page = alarmPage(alarm);
  return <div className="muted mono">{page ? <Link to={page}>{alarm.name}</Link> : alarm.name}</div>;
}

export function Alarms() {
  const [tab, tabs] = useTabs({ active: t("Active"), past: t("History") });
  const activated = tab === "active";
  const { byNumber, pager } = usePaging(tab);
  const alarms = useGet("/alarms", { query: { activated, ...byNumber } }, { every: SLOW });
  return (
    <Page
      title={t("Alarms")}
      about={t("Conditions that need an operator's attention.")}
      actions={
        <>
          {!activated && (
            <Command
              label={t("Clear")}
              onClick={() => confirm(t("Clear"), t("Delete the alarm history?"), () => api.DELETE("/alarms"))}
            />
          )}
          {tabs}
        </>
      }
    >
      <Card flush>
        <QueryTable
          stacked
          query={alarms}
          empty={t("No alarms.")}
          columns={[
            [
              t("Name"),
              (row) => (
                <>
                  <Status tone={activated ? alarmTone(row) : "muted"}>{describeAlarm(row).title}</Status>
                  <Name alarm={row} />
                </>
              ),
            ],
            [
              t("Message"),
              (row) => (
                <>
                  {describeAlarm(row).text}
                  <Details>{row.message}</Details>
                </>
              ),
              "wrap",
            ],
            [t("Severity"), (row) => (row.severity === "critical" ? t("Critical") : t("Warning"))],
            [t("Node"), (row) => row.node],
            [t("Time"), (row) => time(row.activate_at)],
            [t("Duration"), (row) => duration(row.duration), "number"],
          ]}
        />
        {pager(alarms)}
      </Card>
      <Webhooks />
    </Page>
  );
}
