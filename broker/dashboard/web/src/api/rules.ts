import { useQuery } from "@tanstack/react-query";
import type { Statement } from "../flow/model";
import { ApiError, ifMatch, send, url, type Json } from "./client";
import { LIVE, queries, useDocument } from "./queries";

export interface Rule extends Statement {
  id: string;
  from: string[];
  enable: boolean;
  description?: string;
  name?: string;
  metadata?: Json;
  warnings?: string[];
}

export interface RuleEvent {
  event: string;
  event_type: string;
  title: string;
  test_columns: Json;
  sql_example: string;
}

/** A connector, an action or a source. */
export interface Resource extends Json {
  type: string;
  name: string;
  enable?: boolean;
  status?: string;
  status_reason?: string;
  last_failure?: string;
  node_status?: { node: string; status: string }[];
  connector?: string;
}

export const idOf = ({ type, name }: Resource) => `${type}:${name}`;

export const useRules = () => useDocument<{ data: Rule[] }>("/rules?limit=10000");
export const useEvents = () => useDocument<RuleEvent[]>("/rule_events").data ?? [];
export const useResources = (kind: string) => useDocument<Resource[]>(`/${kind}`, { every: LIVE });
export const useResourceIds = (kind: "actions" | "sources") => useResources(kind).data?.map(idOf) ?? [];

/** `basis` is the rule as it was read, if it exists. */
export function saveRule({ id, name, sql, actions, enable, description, metadata }: Omit<Rule, "from">, basis?: Rule) {
  const body = { name, sql, actions, enable, description, metadata };
  return basis
    ? send<Rule>("PUT", url`/rules/${id}`, body, ifMatch(basis))
    : send<Rule>("POST", "/rules", { id, ...body });
}

/** The output for a sample event, or undefined if FROM or WHERE does not match. */
export async function testSql(sql: string, context: Json): Promise<unknown> {
  try {
    return await send("POST", "/rule_test", { sql, context });
  } catch (error) {
    if (error instanceof ApiError && error.status === 412) return undefined;
    throw error;
  }
}

/** Compiles a statement without running it: no filter matches this topic. */
export const checkSql = (sql: string) => testSql(sql, { event_type: "message_publish", topic: "$check" });

export interface Counts {
  total: Record<string, number>;
  rate: Record<string, number>;
  /** Of an action: messages have failed or were dropped, and none has succeeded since. */
  isFailing: boolean;
}

/** Rates are those since the previous poll; at first, they are estimated from the broker's. */
export function nextCounts(total: Counts["total"], before: Counts | undefined, elapsedMs: number): Counts {
  const growth = (name: string) => (total[name] ?? 0) - (before?.total[name] ?? 0);
  const rateOf = (name: string) =>
    before
      ? (Math.max(0, growth(name)) * 1000) / Math.max(1, elapsedMs)
      : ((total["matched.rate"] ?? total.rate ?? 0) * growth(name)) / Math.max(1, total.matched ?? 0);
  const lost = growth("failed") + growth("dropped");
  return {
    total,
    rate: Object.fromEntries(Object.keys(total).map((name) => [name, rateOf(name)])),
    isFailing: growth("success") === 0 && (lost > 0 || (lost === 0 && before?.isFailing === true)),
  };
}

/** Counters by ID. Those that could not be read are absent, not zero and not the last known ones. */
export function useCounts(kind: string, ids: string[]): Map<string, Counts> | undefined {
  const queryKey = ["counts", kind, ids];
  return useQuery({
    queryKey,
    refetchInterval: Math.max(LIVE, ids.length * 100),
    queryFn: async () => {
      const before = queries.getQueryData<{ at: number; counts: Map<string, Counts> }>(queryKey);
      const counts = new Map<string, Counts>();
      const at = Date.now();
      await Promise.allSettled(
        ids.map(async (id) => {
          const { metrics } = await send<{ metrics: Counts["total"] }>("GET", url`/${kind}/${id}/metrics`);
          counts.set(id, nextCounts(metrics, before?.counts.get(id), at - (before?.at ?? at)));
        }),
      );
      return { at, counts };
    },
  }).data?.counts;
}

export const useRuleCounts = (ids: string[]) => useCounts("rules", ids);
