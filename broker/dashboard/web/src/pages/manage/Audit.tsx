import type { Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { keyword } from "../../locale/keywords";
import { brokerText, t } from "../../locale/translate";
import { Filter, useFilters, useTabs } from "../../ui/filters";
import { count, time } from "../../ui/format";
import { Card, Mono, Page, Status } from "../../ui/layout";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { ClientLink } from "../clients/ClientLink";

export function Audit() {
  const [tab, tabs] = useTabs({
    change: t("Changes"),
    login: t("Logins"),
    command: t("Commands"),
    publish: t("Publishes"),
    export: t("Exports"),
    denial: t("Denials"),
  });
  const kind = tab as Schemas["AuditRow"]["kind"];
  const filters = useFilters("node");
  const peers = useGet("/cluster").data?.members?.map(({ name }) => name) ?? [];
  const { byNumber, pager } = usePaging([kind, filters]);
  const log = useGet("/audit", { query: { kind, ...filters, ...byNumber } });
  return (
    <Page title={t("Audit log")} about={t("Who did what, and which clients were denied.")} actions={tabs}>
      {peers.length > 0 && (
        <div className="row">
          <Filter name="node" label={t("All nodes")} options={peers} />
        </div>
      )}
      <Card flush>
        <Loaded query={log}>
          {({ data }) =>
            kind !== "denial" ? (
              <Table
                rows={data.filter((row) => "http_method" in row)}
                empty={t("No entries.")}
                columns={[
                  [t("Time"), (row) => time(row.time)],
                  [t("Node"), (row) => row.node],
                  [t("User"), (row) => row.source],
                  [t("IP address"), (row) => <Mono>{row.source_ip}</Mono>],
                  [
                    t("Request"),
                    (row) => <Mono>{[row.http_method, row.http_request, ...(row.names ?? [])].join(" ")}</Mono>,
                    "wrap",
                  ],
                  [
                    t("Result"),
                    (row) => (
                      <Status tone={row.operation_result === "success" ? "good" : "bad"}>{row.http_status_code}</Status>
                    ),
                  ],
                ]}
              />
            ) : (
              <Table
                rows={data.filter((row) => "clientid" in row)}
                empty={t("No entries.")}
                columns={[
                  [t("Time"), (row) => time(row.time)],
                  [t("Node"), (row) => row.node],
                  [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
                  [t("Operation"), (row) => keyword(row.action)],
                  [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
                  [t("Reason"), (row) => brokerText(row.reason), "wrap"],
                  [t("Count"), (row) => count(row.times), "number"],
                ]}
              />
            )
          }
        </Loaded>
        {pager(log)}
      </Card>
    </Page>
  );
}
