import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Filter, useFilters } from "../../ui/filters";
import { Card, Mono, Page } from "../../ui/layout";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { ClientLink } from "./ClientLink";

export function Subscriptions() {
  const filters = useFilters("clientid", "topic", "share_group");
  const { byCursor, pager } = usePaging(filters);
  const subscriptions = useGet("/subscriptions", { query: { ...filters, ...byCursor } }, { keep: true });
  return (
    <Page title={t("Subscriptions")} about={t("What clients subscribe to. The filters here match exactly.")}>
      <div className="filters">
        <Filter name="clientid" label={t("Client ID")} />
        <Filter name="topic" label={t("Topic filter")} />
        <Filter name="share_group" label={t("Share group")} />
      </div>
      <Card flush>
        <QueryTable
          query={subscriptions}
          empty={Object.keys(filters).length > 0 ? t("Nothing matches.") : t("No subscriptions.")}
          columns={[
            [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
            [t("Topic filter"), (row) => <Mono>{row.topic}</Mono>],
            ["QoS", (row) => row.qos],
            [t("Durable"), (row) => (row.durable ? t("Yes") : t("No"))],
            [t("Node"), (row) => row.node],
          ]}
        />
        {pager(subscriptions)}
      </Card>
    </Page>
  );
}
