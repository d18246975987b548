/** What the counters of rules say about the links of a drawing. */
import type { Counts } from "../api/rules";
import { linkId, type GraphNode } from "./model";
import type { Route } from "./translate";

export interface Traffic {
  total: number;
  rate: number;
  failed: number;
}

export const trafficOf = (counts: Counts | undefined, counter: string, failures?: string): Traffic => ({
  total: counts?.total[counter] ?? 0,
  rate: counts?.rate[counter] ?? 0,
  failed: counts?.total[failures ?? ""] ?? 0,
});

/** A rule counts the failures of all its actions together, so they belong to a link only if there is no other. */
export const sinkTraffic = (counts: Counts | undefined, sinks: number) =>
  trafficOf(counts, "passed", sinks === 1 ? "actions.failed" : undefined);

/** A link before a route's first filter carries what matched FROM; a later one what passed WHERE. */
export function routeTraffic(routes: Route[], counts: (Counts | undefined)[]): Map<string, Traffic> {
  const traffic = new Map<string, Traffic>();
  routes.forEach(({ sources, chain, sinks }, index) => {
    if (!counts[index]) return;
    let previous = sources;
    let counter = "matched";
    const enter = (node: GraphNode, flow: Traffic, merge: (a: number, b: number) => number) => {
      for (const from of previous) {
        const id = linkId([from.id, node.id]);
        const known = traffic.get(id) ?? { total: 0, rate: 0, failed: 0 };
        traffic.set(id, {
          total: merge(known.total, flow.total),
          rate: merge(known.rate, flow.rate),
          failed: known.failed + flow.failed,
        });
      }
    };
    for (const node of chain) {
      // Branches see the same messages on the links that they share.
      enter(node, trafficOf(counts[index], counter, previous === sources ? "failed.exception" : undefined), Math.max);
      if (node.step.kind === "filter") counter = "passed";
      previous = [node];
    }
    for (const sink of sinks) enter(sink, sinkTraffic(counts[index], sinks.length), (a, b) => a + b);
  });
  return traffic;
}
