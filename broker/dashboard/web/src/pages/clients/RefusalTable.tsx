import type { Schemas } from "../../api/client";
import { describeRefusal } from "../../locale/refusals";
import { t } from "../../locale/translate";
import { count, time } from "../../ui/format";
import { Explained, Mono } from "../../ui/layout";
import { Table } from "../../ui/Table";
import { ClientLink } from "./ClientLink";

export function RefusalTable({ rows }: { rows: Schemas["Refusal"][] }) {
  return (
    <Table
      rows={rows}
      empty={t("No refused connection is recorded.")}
      columns={[
        [t("Time"), (row) => time(row.last_at)],
        [t("Address"), (row) => <Mono>{row.ip_address}</Mono>],
        [t("Client ID"), (row) => row.clientid && <ClientLink id={row.clientid} tab="why" />],
        [
          t("Listener"),
          (row) => (
            <>
              {row.listener}
              <div className="muted">{row.node}</div>
            </>
          ),
        ],
        [
          t("Reason"),
          (row) => (
            <>
              <Explained text={describeRefusal(row)} />
              <div className="mono">{row.detail}</div>
            </>
          ),
          "wrap",
        ],
        [t("Count"), (row) => count(row.times), "number"],
      ]}
    />
  );
}
