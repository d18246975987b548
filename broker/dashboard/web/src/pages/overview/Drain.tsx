import { api } from "../../api/client";
import { LIVE, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { count } from "../../ui/format";
import { perform } from "../../ui/overlays";

/** Starts, shows and stops the evacuation of one node. */
export function Drain({ node }: { node: string }) {
  const drain = useGet("/load_rebalance/status", { query: { node } }, { every: LIVE }).data;
  const params = { path: { node } };
  const start = () =>
    confirm(
      t("Drain"),
      t(
        "Move all clients of {node} to other nodes? Its health check fails at once, and they start to move after a minute.",
        { node },
      ),
      () => api.POST("/load_rebalance/{node}/evacuation/start", { params, body: {} }),
    );
  if (drain?.status !== "enabled") return <Command label={t("Drain")} onClick={start} />;
  const progress = {
    waiting: t("Waiting for load balancers"),
    leaving: t("{n} left to move", { n: count(drain.left) }),
    done: t("Drained"),
  };
  return (
    <div>
      <div className="warn">{progress[drain.state ?? "leaving"]}</div>
      <Command
        label={t("Stop draining")}
        onClick={() => perform(() => api.POST("/load_rebalance/{node}/evacuation/stop", { params }))}
      />
    </div>
  );
}
