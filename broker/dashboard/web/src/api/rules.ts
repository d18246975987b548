import { useQuery } from "@tanstack/react-query";
import type { Statement } from "../flow/model";
import { ApiError, send, url, type Json } from "./client";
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
  connector?: string;
}

export const idOf = ({ type, name }: Resource) => `${type}:${name}`;

export const useRules = () => useDocument<{ data: Rule[] }>("/rules?limit=10000");
export const useEvents = () => useDocument<RuleEvent[]>("/rule_events").data ?? [];
export const useResourceIds = (kind: "actions" | "sources") =>
  useDocument<Resource[]>(`/${kind}`).data?.map(idOf) ?? [];

export function saveRule(
  { id, name, sql, actions, enable, description, metadata }: Omit<Rule, "from">,
  exists: boolean,
) {
  const body = { name, sql, actions, enable, description, metadata };
  return exists ? send("PUT", url`/rules/${id}`, body) : send("POST", "/rules", { id, ...body });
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
}

/** The counters of these rules, and their rates since the previous poll; at first, estimated from the broker's. */
export function useRuleCounts(ids: string[]): Map<string, Counts> | undefined {
  const queryKey = ["rule counts", ids];
  return useQuery({
    queryKey,
    refetchInterval: Math.max(LIVE, ids.length * 100),
    queryFn: async () => {
      const before = queries.getQueryData<{ at: number; counts: Map<string, Counts> }>(queryKey);
      const counts = new Map<string, Counts>();
      const at = Date.now();
      await Promise.all(
        ids.map(async (id) => {
          const { metrics: total } = await send<{ metrics: Counts["total"] }>("GET", url`/rules/${id}/metrics`);
          const rateOf = (name: string, value: number) =>
            before
              ? (Math.max(0, value - (before.counts.get(id)?.total[name] ?? value)) * 1000) /
                Math.max(1, at - before.at)
              : ((total["matched.rate"] ?? 0) * value) / Math.max(1, total.matched ?? 0);
          counts.set(id, {
            total,
            rate: Object.fromEntries(Object.entries(total).map(([name, value]) => [name, rateOf(name, value)])),
          });
        }),
      );
      return { at, counts };
    },
  }).data?.counts;
}
