/** A flow is stored as ordinary rules that share `metadata.flow.id`. One of them also holds the drawing. */
import { ApiError, ifMatch, messageOf, send, url } from "../api/client";
import { checkSql, type Rule } from "../api/rules";
import { valueAt } from "../forms/fields";
import { t } from "../locale/translate";
import { parseGraph } from "./file";
import type { Graph } from "./model";
import { FlowError, isSameStatement, sqlOf, toGraph, toRoutes, type Route } from "./translate";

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
  /** The broker's answer, which has the tag. */
  source: Rule[];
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
export function loadFlow(id: string, source: Rule[]): Flow {
  const position = (rule: Rule) => Number(valueAt(rule.metadata, "flow.route") ?? 0);
  const rules = source.toSorted((a, b) => position(a) - position(b));
  const versions = rules.flatMap((rule) => parseVersions(valueAt(rule.metadata, "flow.versions")));
  const drawn = versions[0]?.graph;
  if (drawn && describes(drawn, rules)) return { id, rules, graph: drawn, versions, source };
  // A graph's routes end with those that have neither filter nor transform.
  const isDirect = (rule: Rule) =>
    Number(toGraph([{ sql: rule.sql, actions: [] }]).nodes.every(({ step }) => step.kind === "source"));
  rules.sort((a, b) => isDirect(a) - isDirect(b));
  return { id, rules, graph: toGraph(rules), versions, source };
}

export const readFlow = async (id: string) => loadFlow(id, await send<Rule[]>("GET", url`/flows/${id}`));

const nodesOf = ({ sources, chain, sinks }: Route) => new Set([...sources, ...chain, ...sinks].map(({ id }) => id));

/** The saved rule of each route, if it has one. The routes that have most in common are paired first. */
export function formerRules(old: Flow, routes: Route[]): (Rule | undefined)[] {
  const before = old.rules.length > 0 ? toRoutes(old.graph, false).map(nodesOf) : [];
  const pairs = routes.map(nodesOf).flatMap((nodes, route) =>
    before.flatMap((former, rule) => {
      const shared = [...nodes].filter((id) => former.has(id)).length;
      const isRelated = shared >= Math.min(2, nodes.size, former.size) || routes.length + before.length === 2;
      return isRelated ? { route, rule, likeness: shared / (nodes.size + former.size - shared) } : [];
    }),
  );
  const found: (Rule | undefined)[] = routes.map(() => undefined);
  for (const { route, rule } of pairs.sort((a, b) => b.likeness - a.likeness))
    if (!found[route] && !found.includes(old.rules[rule])) found[route] = old.rules[rule];
  return found;
}

/** A new route is enabled, unless the whole flow is disabled. */
const isEnabled = ({ rules }: Flow, former?: Rule) =>
  former?.enable ?? (rules.length === 0 || rules.some(({ enable }) => enable));

/** The nodes through which no enabled route leads. */
export function disabledNodes(old: Flow, routes: Route[]): Set<string> {
  const former = formerRules(old, routes);
  const running = routes.filter((_, route) => isEnabled(old, former[route])).map(nodesOf);
  return new Set(routes.flatMap((route) => [...nodesOf(route)]).filter((id) => !running.some((ids) => ids.has(id))));
}

/** The first node of a route whose SQL the broker refuses, or else the sink that `message` names. */
async function refusedNode({ sources, chain, sinks }: Route, message: string) {
  const parts = [
    ...sources.map((node) => ({ node, sql: sqlOf([node], []) })),
    ...chain.map((node, index) => ({ node, sql: sqlOf(sources, chain.slice(0, index + 1)) })),
  ];
  for (const { node, sql } of parts) {
    const error = await checkSql(sql).then(() => undefined, messageOf);
    if (error) return new FlowError(error, node.id);
  }
  const named = sinks.find(({ step }) => step.kind === "sink" && message.includes(`\`${String(step.action)}\``));
  const numbered = sinks[Number(/actions\[(\d+)\]/.exec(message)?.[1])];
  return new FlowError(message, (named ?? numbered ?? sinks[0] ?? sources[0])?.id);
}

/** Saves all rules as one change, unless someone else has changed one. `taken` are the IDs of all rules. */
export async function saveFlow(old: Flow, graph: Graph, taken: string[]): Promise<Flow> {
  const routes = toRoutes(graph);
  // A save that replaces someone else's drawing keeps that as a version.
  const stored = await readFlow(old.id);
  const versions = [{ at: Date.now(), graph }, ...stored.versions].slice(0, VERSIONS_MAX);
  while (versions.length > 1 && JSON.stringify(versions).length > VERSIONS_BYTES_MAX) versions.pop();
  const ids = new Set([...taken, ...old.rules.map(({ id }) => id)]);
  const former = formerRules(old, routes);
  const rules = routes.map(({ sql, actions }, route) => {
    const existing = former[route];
    let id = existing?.id ?? old.id;
    for (let number = 2; !existing && ids.has(id); number += 1) id = `${old.id}_${number}`;
    ids.add(id);
    const flow = route === 0 ? { versions: JSON.stringify(versions) } : { route };
    return { id, sql, actions, enable: isEnabled(old, existing), metadata: { ...existing?.metadata, flow } };
  });
  try {
    return loadFlow(old.id, await send<Rule[]>("PUT", url`/flows/${old.id}`, rules, ifMatch(old.source)));
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 400) throw error;
    const refused = /rule_engine\.rules\.([\w-]+)/.exec(error.original)?.[1];
    const route = routes[rules.findIndex(({ id }) => id === refused)];
    throw route ? await refusedNode(route, error.message) : error;
  }
}

/** The basis for the first save of a flow. */
export async function reserveFlow(id: string) {
  if (!id) throw new Error(t("Give the flow a name."));
  const flow = await readFlow(id);
  if (flow.rules.length > 0) throw new Error(t("This name is already in use."));
  return flow;
}
