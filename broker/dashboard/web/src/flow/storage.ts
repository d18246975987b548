/** A flow is stored as ordinary rules that share `metadata.flow.id`. The first also holds the drawing. */
import { ifMatch, readUnchanged, send, url } from "../api/client";
import { checkSql, saveRule, type Rule } from "../api/rules";
import { valueAt } from "../forms/fields";
import { parseGraph } from "./file";
import type { Graph } from "./model";
import { isSameStatement, toGraph, toRoutes } from "./translate";

const VERSIONS_MAX = 6;
const VERSIONS_BYTES_MAX = 32_768;

export interface Version {
  at: number;
  graph: Graph;
}

/** `rules` are in the order of the graph's routes. `versions` begins with the newest. */
export interface Flow {
  id: string;
  rules: Rule[];
  graph: Graph;
  versions: Version[];
}

export function flowIdOf(rule: Rule): string {
  const id = valueAt(rule.metadata, "flow.id");
  return typeof id === "string" ? id : rule.id;
}

/** They are stored as JSON text, because the configuration limits nesting. */
function parseVersions(text: unknown): Version[] {
  try {
    return (JSON.parse(String(text)) as unknown[]).flatMap((version) => {
      const graph = parseGraph(valueAt(version, "graph"));
      return graph ? { at: Number(valueAt(version, "at")), graph } : [];
    });
  } catch {
    return [];
  }
}

function describes(graph: Graph, rules: Rule[]) {
  try {
    const routes = toRoutes(graph);
    return (
      routes.length === rules.length &&
      rules.every((rule, index) => routes[index] && isSameStatement(routes[index], rule))
    );
  } catch {
    return false;
  }
}

/** The rules decide: if one was edited since the drawing was saved, the flow is drawn again from its SQL. */
export function loadFlow(id: string, all: Rule[]): Flow {
  const position = (rule: Rule) => Number(valueAt(rule.metadata, "flow.route") ?? 0);
  const rules = all.filter((rule) => flowIdOf(rule) === id).sort((a, b) => position(a) - position(b));
  const versions = parseVersions(valueAt(rules[0]?.metadata, "flow.versions"));
  const drawn = versions[0]?.graph;
  if (drawn && describes(drawn, rules)) return { id, rules, graph: drawn, versions };
  // A graph's routes end with those that have neither filter nor transform.
  const isDirect = (rule: Rule) =>
    Number(toGraph([{ sql: rule.sql, actions: [] }]).nodes.every(({ step }) => step.kind === "source"));
  rules.sort((a, b) => isDirect(a) - isDirect(b));
  return { id, rules, graph: toGraph(rules), versions };
}

const contentOf = ({ sql, actions, metadata }: Rule) => [sql, actions, metadata];

/** Every statement is compiled, and every rule checked for changes by others, before the first rule is changed. */
export async function saveFlow(old: Flow, graph: Graph) {
  const routes = toRoutes(graph);
  for (const { sql } of routes) await checkSql(sql);
  const rules = await Promise.all(
    old.rules.map((rule) => readUnchanged(url`/rules/${rule.id}`, contentOf(rule), contentOf)),
  );
  const versions = [{ at: Date.now(), graph }, ...old.versions].slice(0, VERSIONS_MAX);
  while (versions.length > 1 && JSON.stringify(versions).length > VERSIONS_BYTES_MAX) versions.pop();
  const taken = new Set(old.rules.map(({ id }) => id));
  for (const [route, { sql, actions }] of routes.entries()) {
    const existing = rules[route];
    let id = existing?.id ?? old.id;
    for (let number = 2; !existing && taken.has(id); number += 1) id = `${old.id}_${number}`;
    taken.add(id);
    const flow = route === 0 ? { id: old.id, versions: JSON.stringify(versions) } : { id: old.id, route };
    await saveRule(
      { enable: rules[0]?.enable ?? true, ...existing, id, sql, actions, metadata: { ...existing?.metadata, flow } },
      existing,
    );
  }
  for (const rule of rules.slice(routes.length)) await send("DELETE", url`/rules/${rule.id}`, undefined, ifMatch(rule));
}
