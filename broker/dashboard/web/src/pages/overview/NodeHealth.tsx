import { Link } from "react-router";
import type { Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { describeNotReady } from "../../locale/alarms";
import { Health } from "../../ui/layout";

/** Green only if the node answers, is ready, and has no critical alarm. */
export function NodeHealth({ node }: { node: Schemas["Node"] }) {
  const { not_ready: cause, critical_alarms: alarms = [] } = node;
  if (node.node_status === "stopped") return <Health status="unreachable" />;
  if (cause) return <Health status="not_ready" reason={describeNotReady(cause.code) ?? cause.message} />;
  if (alarms.length === 0) return <Health status={node.version ? "running" : undefined} />;
  return (
    <>
      <Health status="failing" />
      <div className="mono">
        <Link to="/alarms">{alarms.join(", ")}</Link>
      </div>
    </>
  );
}

/** The names of the nodes that are not ready. */
export function useNotReady() {
  const nodes = useGet("/nodes", {}, { every: SLOW }).data ?? [];
  return nodes.filter((node) => node.not_ready).map(({ node }) => node);
}
