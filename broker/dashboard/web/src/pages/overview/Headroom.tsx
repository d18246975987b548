import { Progress } from "@mantine/core";
import { Link } from "react-router";
import { SLOW, useGet } from "../../api/queries";
import { manualLink } from "../../app/help";
import { t } from "../../locale/translate";
import { bytes, count, NONE } from "../../ui/format";
import { Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { fullest, percent, type Usage } from "./usage";

/** Such as `1.5 GiB / 6 GiB`. */
export function describeUsage({ resource, used, limit }: Usage) {
  const format = resource === "connections" ? count : bytes;
  if (limit === 0) return t("No room left");
  return `${format(used)} / ${limit == null ? "∞" : format(limit)}`;
}

/** The broker begins to refuse clients at 80% of its memory budget. */
const color = (share: number) => (share >= 80 ? "var(--bad)" : share >= 60 ? "var(--warn)" : undefined);

function Meter({ label, usage, node }: { label: string; usage: Usage; node?: string }) {
  const share = percent(usage);
  return (
    <div>
      <dt className="clip">{label}</dt>
      <dd style={{ fontSize: "1.25rem" }}>
        {share === undefined ? NONE : `${share}%`}
        <Progress my={4} size="sm" aria-label={label} value={Math.min(100, share ?? 0)} color={color(share ?? 0)} />
        <small className="clip">{describeUsage(usage)}</small>
        {usage.subject && <small className="clip">{usage.subject}</small>}
        {node && <small className="clip">{t("Fullest node: {node}", { node })}</small>}
      </dd>
    </div>
  );
}

/** Each limited resource, on the node that is nearest to its limit. */
export function Headroom() {
  const query = useGet("/nodes", {}, { every: SLOW });
  const labels = {
    connections: t("Connections"),
    memory: t("Memory"),
    disk: t("Disk"),
    queues: t("Session queues"),
    buffer: t("Fullest action buffer"),
  };
  const silent = query.data?.filter((node) => !node.usage).map(({ node }) => node) ?? [];
  return (
    <Card
      flush
      title={t("Resource usage")}
      actions={
        <>
          {silent.length > 0 && (
            <span className="legend">{t("Unknown for {nodes}", { nodes: silent.join(", ") })}</span>
          )}
          <Link to={manualLink("guide/sizing-and-tuning.md#check-headroom")}>{t("Check headroom")}</Link>
        </>
      }
    >
      <Loaded query={query}>
        {(nodes) => (
          <dl className="figures" style={{ marginTop: -8 }}>
            {Object.entries(labels).map(([resource, label]) => {
              const usage = fullest(nodes, resource);
              if (!usage) return null;
              const node = nodes.length > 1 ? usage.node : undefined;
              return <Meter key={resource} label={label} usage={usage} node={node} />;
            })}
          </dl>
        )}
      </Loaded>
    </Card>
  );
}
