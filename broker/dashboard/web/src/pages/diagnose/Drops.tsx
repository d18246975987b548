import { Link } from "react-router";
import type { Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { describeDrop } from "../../locale/causes";
import { discardReasons } from "../../locale/discards";
import { t } from "../../locale/translate";
import { count, time } from "../../ui/format";
import { Banner, Card, Explained, Mono, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { ClientLink } from "../clients/ClientLink";

function examples({ examples }: Schemas["DropCount"]) {
  if (examples.length === 0) return <span className="muted">{t("No example is recorded.")}</span>;
  return examples.map(({ clientid, topic, times, sampled, last_at }, index) => (
    <div key={index}>
      {clientid && <ClientLink id={clientid} tab="why" />} {topic && <Mono>{topic}</Mono>}{" "}
      <span className="muted">
        {sampled ? t("Sample") : `×${count(times)}`}, {time(last_at)}
      </span>
    </div>
  ));
}

/** Leaves out the messages that rules took. */
function withoutConsumed(row: Schemas["DropCount"]) {
  if (!row.consumed_by_rules) return [row];
  return row.count > row.consumed_by_rules ? [{ ...row, count: row.count - row.consumed_by_rules }] : [];
}

export function Drops() {
  const drops = useGet("/drops", {}, { every: SLOW });
  const consumed = drops.data?.data.find((row) => row.consumed_by_rules)?.consumed_by_rules;
  return (
    <Page title={t("Dropped messages")} about={t("Why messages were not delivered, since the start of each node.")}>
      {consumed && (
        <Banner tone="muted">
          {t("Messages without a subscriber that rules took: {n}. They are not counted here.", { n: count(consumed) })}
        </Banner>
      )}
      <Card flush>
        <Loaded query={drops}>
          {({ data }) => (
            <Table
              stacked
              rows={data
                .flatMap(withoutConsumed)
                .filter((row) => row.count > 0 || row.examples.length > 0)
                .sort((a, b) => b.count - a.count)}
              empty={t("No message was dropped.")}
              columns={[
                [t("Reason"), (row) => <Explained text={describeDrop(row.reason)} />, "wrap"],
                [t("Count"), (row) => count(row.count), "number"],
                [t("Examples"), examples, "wrap"],
              ]}
            />
          )}
        </Loaded>
      </Card>
      {drops.data && (
        <Card title={t("Acknowledged messages")} flush>
          <Table
            stacked
            rows={drops.data.discarded}
            empty={t("No acknowledged message was discarded.")}
            columns={[
              [t("Reason"), (row) => discardReasons()[row.reason] ?? row.description, "wrap"],
              [t("Count"), (row) => count(row.count), "number"],
              [t("Raises an alarm"), (row) => (row.loss ? t("Yes") : t("No"))],
              [t("Held by"), (row) => <Mono>{row.holders.join(", ")}</Mono>, "wrap"],
            ]}
          />
        </Card>
      )}
      <p>
        {t("A message can also fail in a rule, or become a dead letter of an action. Check the failures there:")}{" "}
        <Link to="/rules">{t("Rules")}</Link> · <Link to="/actions">{t("Actions")}</Link>
      </p>
    </Page>
  );
}
