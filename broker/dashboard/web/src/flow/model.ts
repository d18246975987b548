/** A flow as the designer draws it. */

/** `type:name` of a connector's action, or a built-in one. */
export type Action = string | { function: string; args?: Record<string, unknown> };

/** Without an operator, `left` is the whole condition. */
export interface Condition {
  left: string;
  operator: string;
  right: string;
}
export interface Output {
  expression: string;
  alias: string;
}

export type Step =
  | { kind: "source"; from: string }
  | { kind: "filter"; join: "AND" | "OR"; conditions: Condition[] }
  | { kind: "transform"; outputs: Output[] }
  | { kind: "sql"; sql: string }
  | { kind: "sink"; action: Action };

export interface GraphNode {
  id: string;
  step: Step;
  x: number;
  y: number;
}
export type Link = [from: string, to: string];
export interface Graph {
  nodes: GraphNode[];
  links: Link[];
}

/** The part of a rule that a graph determines. */
export interface Statement {
  sql: string;
  actions: Action[];
}

export const OPERATORS = ["=", "!=", ">", ">=", "<", "<=", "=~"];

export const hasInput = (step: Step) => step.kind !== "source" && step.kind !== "sql";
export const linkId = ([from, to]: Link) => JSON.stringify([from, to]);

/** Whether a link may be added: it must not close a loop, and an SQL node is a whole rule. */
export function mayLink({ nodes, links }: Graph, [from, to]: Link): boolean {
  const [source, target] = [from, to].map((id) => nodes.find((node) => node.id === id)?.step);
  if (!source || !target || source.kind === "sink" || !hasInput(target)) return false;
  if (source.kind === "sql" && target.kind !== "sink") return false;
  if (links.some((link) => link[0] === from && link[1] === to)) return false;
  const reached = new Set([to]);
  for (const id of reached) for (const link of links) if (link[0] === id) reached.add(link[1]);
  return !reached.has(from);
}
