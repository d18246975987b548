export const TAIL_BYTES = 32_768;

export interface Tail {
  /** Undefined without a cluster. */
  node?: string;
  size: number;
  /** Above 0, the start of the log is not shown. */
  position: number;
}

/** The end of each log of a trace. Every node writes its own. */
export function tails(sizes: Record<string, number>): Tail[] {
  const all = Object.entries(sizes);
  return all
    .filter(([, size]) => size > 0)
    .map(([node, size]) => ({
      node: all.length > 1 ? node : undefined,
      size,
      position: Math.max(0, size - TAIL_BYTES),
    }));
}
