import { expect, test } from "vitest";
import { actionState } from "./health";
import { nextCounts, type Counts } from "./rules";

const action = { type: "http", name: "hook", status: "connected" };

test("an action is failing from a loss until a success or a reset", () => {
  let counts: Counts | undefined;
  for (const [success, failed, dropped, status] of [
    [5, 0, 0, "connected"],
    [5, 1, 0, "failing"],
    [5, 1, 0, "failing"],
    [6, 2, 0, "degraded"],
    [6, 2, 1, "failing"],
    [0, 0, 0, "connected"],
  ] as const) {
    counts = nextCounts({ success, failed, dropped }, counts, 1000);
    expect(actionState(action, counts).status).toBe(status);
  }
});

test("without its counters, a connected action is not called healthy", () => {
  expect(actionState(action).status).toBeUndefined();
});

test("a target that fails on one node is disconnected", () => {
  const node_status = [
    { node: "n0", status: "connected" },
    { node: "n1", status: "disconnected" },
  ];
  expect(actionState({ ...action, status: "inconsistent", status_reason: "HTTP 400", node_status })).toEqual({
    status: "disconnected",
    reason: "n1: HTTP 400",
  });
});
