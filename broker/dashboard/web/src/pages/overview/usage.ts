/** How much of their limited resources the nodes use. */
import type { Schemas } from "../../api/client";

export type Usage = Schemas["ResourceUsage"];

/** A node that is down reports no usage. */
interface Node {
  node: string;
  usage?: Usage[];
}

export const usageOf = (node: Node, resource: string) => node.usage?.find((usage) => usage.resource === resource);

/** Rounded down; undefined without a limit. A limit of zero is used up. */
export function percent({ used, limit }: Usage) {
  if (limit == null) return undefined;
  return limit === 0 ? 100 : Math.floor((100 * used) / limit);
}

/** The usage on the node that is nearest to its limit. A sum would hide a full node behind empty ones. */
export function fullest(nodes: Node[], resource: string) {
  const share = ({ used, limit }: Usage) => (limit == null ? -1 : limit === 0 ? 1 : used / limit);
  return nodes
    .flatMap((node) => {
      const usage = usageOf(node, resource);
      return usage ? [{ ...usage, node: node.node }] : [];
    })
    .sort((a, b) => share(b) - share(a) || b.used - a.used)
    .at(0);
}
