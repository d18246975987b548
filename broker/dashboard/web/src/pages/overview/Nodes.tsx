import { api, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command, Delete } from "../../ui/controls";
import { bytes, count, duration } from "../../ui/format";
import { Card, Health, Mono, Page, Tags } from "../../ui/layout";
import { QueryTable, Table } from "../../ui/Table";
import { describeUsage } from "./Headroom";
import { NodeHealth } from "./NodeHealth";
import { Drain } from "./Drain";
import { Partitions, type PartitionSummary } from "./Partitions";
import { usageOf } from "./usage";

function usage(node: Schemas["Node"], resource: string) {
  const found = usageOf(node, resource);
  return found && describeUsage(found);
}

export function NodeTable({ drainable }: { drainable?: string[] }) {
  const self = useGet("/cluster").data?.self;
  return (
    <QueryTable
      query={useGet("/nodes", {}, { every: SLOW })}
      empty={t("No data yet.")}
      columns={[
        [
          t("Node"),
          (row) => (
            <>
              {row.node} {row.node === self && <Tags items={[t("This node")]} />}
            </>
          ),
        ],
        [t("Status"), (row) => <NodeHealth node={row} />, "wrap"],
        [t("Version"), (row) => row.version],
        [t("I/O backend"), (row) => row.io],
        [t("Uptime"), (row) => duration(row.uptime)],
        [t("Connections"), (row) => count(row.live_connections), "number"],
        [
          t("Memory"),
          (row) => usage(row, "memory") ?? t("{size} resident", { size: bytes(row.memory_used) }),
          "number",
        ],
        [t("Disk"), (row) => usage(row, "disk"), "number"],
        [t("Open files"), (row) => `${count(row.open_fds)} / ${count(row.max_fds)}`, "number"],
      ]}
      controls={drainable && (({ node }) => drainable.includes(node) && <Drain node={node} />)}
    />
  );
}

const join = () =>
  openForm<Schemas["Whereabouts"]>(t("Join a cluster"), {
    single: true,
    fields: [
      { name: "address", label: t("Cluster address of a member"), placeholder: "10.0.0.2:7946", required: true },
    ],
    submit: (body) => api.POST("/cluster/join", { body }),
  });

export function Nodes() {
  const cluster = useGet("/cluster", {}, { every: SLOW }).data;
  const members = cluster?.members ?? [];
  return (
    <Page
      title={t("Nodes")}
      about={t("The brokers of this cluster.")}
      actions={cluster?.name && members.length === 0 && <Command label={t("Join a cluster")} onClick={join} />}
    >
      <Card flush>
        <NodeTable drainable={members.length > 0 ? cluster?.nodes : undefined} />
      </Card>
      {cluster?.partitions && <Partitions summary={cluster.partitions as unknown as PartitionSummary} />}
      {members.length > 0 && (
        <Card flush title={t("Cluster links")}>
          <Table
            rows={members}
            empty=""
            columns={[
              [t("Node"), (row) => row.name],
              [t("Address"), (row) => <Mono>{row.address}</Mono>],
              [
                t("Status"),
                (row) => (
                  <Health
                    status={row.state === "up" ? "running" : "unreachable"}
                    reason={row.state === "gone" ? t("It is no longer expected back.") : undefined}
                  />
                ),
              ],
              [t("Open links"), (row) => `${row.links_open} / ${row.links}`, "number"],
              [t("Weight"), (row) => row.weight, "number"],
            ]}
            controls={(row) =>
              row.name !== cluster?.self &&
              row.links_open === 0 && (
                <Delete
                  name={row.name}
                  effect={t(
                    "Its replicas are rebuilt on other nodes. If it had the only in-sync copy of a partition, the sessions and messages that only it holds are lost.",
                  )}
                  run={() => api.DELETE("/cluster/{node}/force_leave", { params: { path: { node: row.name } } })}
                />
              )
            }
          />
        </Card>
      )}
    </Page>
  );
}
