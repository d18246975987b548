import { expect, test } from "vitest";
import { failedNodes, noteFailedNodes } from "./failedNodes";

test("a failed node is reported until the same request succeeds everywhere", () => {
  const failed = [{ node: "n2", reason: "timed out" }];
  const answer = (path: string, headers = {}) =>
    noteFailedNodes(new Request(`http://127.0.0.1${path}`), new Response("", { headers }));
  answer("/clients?limit=1", { "Skein-Failed-Nodes": JSON.stringify(failed) });
  answer("/cluster");
  expect([...failedNodes.get().values()]).toEqual([failed]);
  answer("/clients?limit=2");
  expect(failedNodes.get().size).toBe(0);
});
