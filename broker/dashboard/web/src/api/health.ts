/** The state of actions, from their status and their counters: a connected action can still lose every message. */
import type { Action } from "../flow/model";
import { url } from "./client";
import { idOf, useCounts, useResources, type Counts, type Resource } from "./rules";

export interface State {
  /** For `Health`; undefined if it is unknown. */
  status?: string;
  reason?: string;
  total?: Counts["total"];
}

export function connectionState({ enable, status, status_reason, node_status = [] }: Resource): State {
  if (enable === false) return { status: "disabled" };
  const down = node_status.filter((node) => node.status === "disconnected").map(({ node }) => node);
  // A node without traffic stays connected, however broken the target is.
  if (status === "inconsistent" && down.length > 0)
    return { status: "disconnected", reason: `${down.join(", ")}: ${status_reason ?? ""}` };
  return { status, reason: status_reason };
}

/** Its own health check may pass while every request fails. */
export function connectorState(connector: Resource, actions: Resource[] = []): State {
  const state = connectionState(connector);
  const broken = actions.find(
    (action) =>
      action.type === connector.type &&
      action.connector === connector.name &&
      connectionState(action).status === "disconnected",
  );
  return state.status === "connected" && broken
    ? { status: "degraded", reason: `${broken.name}: ${broken.status_reason ?? ""}` }
    : state;
}

export function actionState(action: Resource, counts?: Counts): State {
  const state = { ...connectionState(action), total: counts?.total };
  if (state.status !== "connected") return state;
  if (!counts) return {};
  const { failed, dropped, dead_letters } = counts.total;
  if (!failed && !dropped && !dead_letters) return state;
  return { ...state, status: counts.isFailing ? "failing" : "degraded", reason: action.last_failure };
}

/** The states of the named ones among these actions, by ID. */
export function useActionStates(actions: Action[]): Map<string, State> {
  const ids = [...new Set(actions.filter((action) => typeof action === "string"))].filter(Boolean).sort();
  const { data, error } = useResources("actions");
  const counts = useCounts("actions", ids);
  const stateOf = (id: string): State => {
    if (!data || error) return {};
    const action = data.find((action) => idOf(action) === id);
    return action ? actionState(action, counts?.get(id)) : { status: "unloaded" };
  };
  return new Map(ids.map((id) => [id, stateOf(id)]));
}

export const actionPage = (id: string) => url`/actions/detail?id=${id}`;
