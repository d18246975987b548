/** Checks a graph that comes from a file or from a rule's metadata. */
import { isObject } from "../forms/fields";
import { mayLink, type Graph, type GraphNode, type Link } from "./model";

export const NODES_MAX = 100;

const hasTexts = (value: unknown, ...names: string[]) =>
  isObject(value) && names.every((name) => typeof value[name] === "string");
const allHaveTexts = (list: unknown, ...names: string[]) =>
  Array.isArray(list) && list.every((item) => hasTexts(item, ...names));

function isNode(node: unknown): node is GraphNode {
  if (
    !isObject(node) ||
    typeof node.id !== "string" ||
    !Number.isFinite(node.x) ||
    !Number.isFinite(node.y) ||
    !isObject(node.step)
  )
    return false;
  const { step } = node;
  switch (step.kind) {
    case "source":
      return hasTexts(step, "from");
    case "filter":
      return (step.join === "AND" || step.join === "OR") && allHaveTexts(step.conditions, "left", "operator", "right");
    case "transform":
      return allHaveTexts(step.outputs, "expression", "alias");
    case "sql":
      return hasTexts(step, "sql");
    default:
      return step.kind === "sink" && (typeof step.action === "string" || hasTexts(step.action, "function"));
  }
}

export function parseGraph(value: unknown): Graph | null {
  if (!isObject(value) || !Array.isArray(value.nodes) || !Array.isArray(value.links)) return null;
  const nodes: unknown[] = value.nodes;
  if (nodes.length > NODES_MAX || !nodes.every(isNode) || new Set(nodes.map(({ id }) => id)).size < nodes.length)
    return null;
  const graph: Graph = { nodes, links: [] };
  for (const link of value.links as unknown[]) {
    if (!Array.isArray(link) || !mayLink(graph, link as Link)) return null;
    graph.links.push(link as Link);
  }
  return graph;
}
