import { createStore } from "../ui/store";

interface FailedNode {
  node: string;
  reason: string;
}

/** The nodes that did not answer or apply a request, by the request's method and path. */
export const failedNodes = createStore<ReadonlyMap<string, FailedNode[]>>(new Map());

/** A warning stands until the same request succeeds on all nodes, or the user leaves the page. */
export function noteFailedNodes(request: Request, response: Response) {
  const key = `${request.method} ${new URL(request.url).pathname}`;
  const header = response.headers.get("Skein-Failed-Nodes");
  if (!header && !failedNodes.get().has(key)) return;
  const next = new Map(failedNodes.get());
  if (header) next.set(key, JSON.parse(header) as FailedNode[]);
  else next.delete(key);
  failedNodes.set(next);
}

/** The counters of an answer, without the `failed_nodes` that a partial one has among them. */
export const numbersIn = (answer: object) =>
  Object.entries(answer).filter((entry): entry is [string, number] => typeof entry[1] === "number");
