/** The translation between a graph and rules. Each route through the filters and transforms is one rule. */
import { t } from "../locale/translate";
import { arrange } from "./layout";
import { hasInput, type Graph, type GraphNode, type Link, type Statement, type Step } from "./model";
import { parseStatement, shadowingStep, writeStatement } from "./sql";

export const RULES_MAX = 32;

export class FlowError extends Error {
  constructor(
    message: string,
    readonly node?: string,
  ) {
    super(message);
  }
}

/** A rule with the nodes that it was made of. */
export interface Route extends Statement {
  sources: GraphNode[];
  chain: GraphNode[];
  sinks: GraphNode[];
}

function isComplete(step: Step): boolean {
  switch (step.kind) {
    case "source":
      return step.from !== "";
    case "filter":
      return (
        step.conditions.length > 0 && step.conditions.every(({ left, operator, right }) => left && (!operator || right))
      );
    case "transform":
      return step.outputs.length > 0 && step.outputs.every(({ expression }) => expression);
    case "sql":
      return step.sql.trim() !== "";
    case "sink":
      return typeof step.action === "string"
        ? step.action !== ""
        : step.action.function !== "republish" || Boolean(step.action.args?.topic);
  }
}

/** The statement of a route. */
export function sqlOf(sources: GraphNode[], chain: GraphNode[]): string {
  const own = sources[0]?.step;
  if (own?.kind === "sql") return own.sql;
  const steps = chain.map(({ step }) => step);
  const shadowing = chain[shadowingStep(steps)];
  const isFilteredLater =
    steps.findLastIndex(({ kind }) => kind === "filter") > steps.findIndex(({ kind }) => kind === "transform");
  if (shadowing && isFilteredLater)
    throw new FlowError(
      t("An earlier filter reads a field that this node replaces. Choose another name."),
      shadowing.id,
    );
  return writeStatement(
    sources.flatMap(({ step }) => (step.kind === "source" ? step.from : [])),
    steps,
  );
}

/** A saved flow is not `checked`: its rules may be incomplete as a drawing. */
export function toRoutes({ nodes, links }: Graph, checked = true): Route[] {
  const isLinked = (from: GraphNode, to: GraphNode) => links.some((link) => link[0] === from.id && link[1] === to.id);
  const after = (node: GraphNode) => nodes.filter((other) => isLinked(node, other));
  const before = (node: GraphNode) => nodes.filter((other) => isLinked(other, node));
  const isSink = (node: GraphNode) => node.step.kind === "sink";
  if (nodes.length === 0) throw new FlowError(t("The flow is empty."));
  for (const node of checked ? nodes : []) {
    if (!isComplete(node.step)) throw new FlowError(t("This node has an empty field."), node.id);
    if (hasInput(node.step) && before(node).length === 0) throw new FlowError(t("This node has no input."), node.id);
  }
  const routes: Route[] = [];
  const add = (sources: GraphNode[], chain: GraphNode[], sinks: GraphNode[]) => {
    if (routes.length === RULES_MAX) throw new FlowError(t("A flow can have at most {n} routes.", { n: RULES_MAX }));
    routes.push({
      sql: sqlOf(sources, chain),
      actions: sinks.flatMap(({ step }) => (step.kind === "sink" ? [step.action] : [])),
      sources,
      chain,
      sinks,
    });
  };
  const follow = (sources: GraphNode[], chain: GraphNode[], last: GraphNode) => {
    const next = after(last);
    if (next.length === 0 || next.some(isSink)) add(sources, [...chain, last], next.filter(isSink));
    for (const node of next) if (!isSink(node)) follow(sources, [...chain, last], node);
  };
  // Sources with the same sinks share a rule, so that a message that matches several is handled once.
  const direct = new Map<string, GraphNode[]>();
  for (const node of nodes) {
    const sinks = after(node).filter(isSink);
    if (node.step.kind === "sql") add([node], [], sinks);
    else if (node.step.kind === "source") {
      const key = JSON.stringify(sinks.map(({ id }) => id));
      if (sinks.length > 0 || after(node).length === 0) direct.set(key, [...(direct.get(key) ?? []), node]);
    } else if (!isSink(node)) {
      const sources = before(node).filter(({ step }) => step.kind === "source");
      if (sources.length > 0) follow(sources, [], node);
    }
  }
  for (const sources of direct.values()) add(sources, [], sources.slice(0, 1).flatMap(after).filter(isSink));
  return routes;
}

/** Draws rules that were written by hand. Equal sources are drawn once where that keeps the rules apart. */
export function toGraph(statements: Statement[]): Graph {
  const nodes: { id: string; step: Step }[] = [];
  const links: Link[] = [];
  const add = (step: Step) => {
    nodes.push({ id: `n${nodes.length + 1}`, step });
    return `n${nodes.length}`;
  };
  for (const { sql, actions } of statements) {
    const parsed = parseStatement(sql);
    const source = (from: string) =>
      (parsed?.steps.length ? nodes.find(({ step }) => step.kind === "source" && step.from === from)?.id : undefined) ??
      add({ kind: "source", from });
    let last = parsed ? [...new Set(parsed.from)].map(source) : [add({ kind: "sql", sql })];
    const attach = (step: Step) => {
      const id = add(step);
      links.push(...last.map((from): Link => [from, id]));
      return id;
    };
    for (const step of parsed?.steps ?? []) last = [attach(step)];
    for (const action of actions) attach({ kind: "sink", action });
  }
  return { nodes: arrange(nodes, links), links };
}

const canonical = (value: unknown) =>
  JSON.stringify(value, (_, inner: unknown) =>
    inner && typeof inner === "object" && !Array.isArray(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  );

export const isSameStatement = (a: Statement, b: Statement) =>
  a.sql === b.sql && canonical(a.actions) === canonical(b.actions);
