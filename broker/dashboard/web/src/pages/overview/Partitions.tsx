import { t } from "../../locale/translate";
import { count } from "../../ui/format";
import { Card, Figures, Health, Status } from "../../ui/layout";
import { Table } from "../../ui/Table";
import { useNotReady } from "./NodeHealth";

interface Share {
  name: string;
  live: boolean;
  rack: string;
  leaders: number;
  replicas: number;
  in_sync: number;
}

export interface PartitionSummary {
  count: number;
  leaderless: number;
  under_replicated: number;
  in_sync_min: number;
  replicas: number;
  catching_up: number;
  balanced: boolean;
  nodes: Share[];
}

function ReplicaStatus({ share }: { share: Share }) {
  const notReady = useNotReady();
  if (!share.live) return <Health status={notReady.includes(share.name) ? "not_ready" : "unreachable"} />;
  if (share.in_sync < share.replicas) return <Status tone="warn">{t("Catching up")}</Status>;
  if (notReady.includes(share.name)) return <Health status="not_ready" />;
  return <Status tone="good">{t("In sync")}</Status>;
}

export function Partitions({ summary }: { summary: PartitionSummary }) {
  return (
    <>
      <Figures
        items={[
          [t("Partitions"), count(summary.count), summary.balanced ? t("Balanced") : t("Not balanced")],
          [t("Without a leader"), count(summary.leaderless)],
          [
            t("Under-replicated"),
            count(summary.under_replicated),
            t("At least {n} of {replicas} copies", { n: summary.in_sync_min, replicas: summary.replicas }),
          ],
          [t("Replicas catching up"), count(summary.catching_up)],
        ]}
      />
      <Card flush title={t("Replication")}>
        <Table
          rows={summary.nodes}
          empty=""
          columns={[
            [t("Node"), (row) => row.name],
            [t("Status"), (row) => <ReplicaStatus share={row} />],
            [t("Rack"), (row) => row.rack],
            [t("Partitions led"), (row) => count(row.leaders), "number"],
            [t("In-sync replicas"), (row) => `${count(row.in_sync)} / ${count(row.replicas)}`, "number"],
          ]}
        />
      </Card>
    </>
  );
}
