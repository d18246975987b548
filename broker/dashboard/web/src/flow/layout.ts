import type { Link } from "./model";

export const COLUMN_WIDTH = 310;
export const ROW_HEIGHT = 120;

/** Places nodes from left to right, each as near as possible to the height of its inputs. There must be no loop. */
export function arrange<N extends { id: string }>(
  nodes: N[],
  links: Link[],
  columnWidth = COLUMN_WIDTH,
): (N & { x: number; y: number })[] {
  const inputs = (id: string) => links.filter(([, to]) => to === id).map(([from]) => from);
  const columns = new Map<string, number>();
  const columnOf = (id: string): number => {
    const column = columns.get(id) ?? Math.max(-1, ...inputs(id).map(columnOf)) + 1;
    columns.set(id, column);
    return column;
  };
  const heights = new Map<string, number>();
  const wanted = (id: string) =>
    inputs(id).reduce((sum, from, _, all) => sum + (heights.get(from) ?? 0) / all.length, 0);
  for (let column = 0; heights.size < nodes.length; column += 1) {
    const members = nodes.filter(({ id }) => columnOf(id) === column).sort((a, b) => wanted(a.id) - wanted(b.id));
    let next = -Infinity;
    const placed = members.map(({ id }) => {
      const y = Math.max(next, wanted(id));
      next = y + ROW_HEIGHT;
      return { id, y };
    });
    const drift = placed.reduce((sum, { id, y }) => sum + (y - wanted(id)) / placed.length, 0);
    for (const { id, y } of placed) heights.set(id, y - drift);
  }
  return nodes.map((node) => ({ ...node, x: columnOf(node.id) * columnWidth, y: heights.get(node.id) ?? 0 }));
}
