import { expect, test } from "vitest";
import { describeChange, editable } from "./differences";

test("a conflict names the edited fields of a list's items, and no live ones", () => {
  const before = [
    { id: "a", sql: "x", status: "connected" },
    { id: "b", enable: true },
  ];
  const after = [
    { id: "b", enable: false },
    { id: "a", sql: "x", status: "disconnected" },
  ];
  expect(describeChange(editable(before), editable(after))).toBe("b.enable: true → false");
  expect(describeChange(1, 2)).toBe("1 → 2");
});

test("a setting is shown even if a live field has its name", () => {
  const [before, after] = [1, 2].map((n) => editable({ status: n, stats: { bytes: n }, headers: { status: n } }));
  expect(describeChange(before, after)).toBe("headers.status: 1 → 2");
  expect(describeChange({ metrics: { enable: false } }, { metrics: { enable: true } })).toBe(
    "metrics.enable: false → true",
  );
});

test("an empty text is visible in a conflict", () => {
  expect(describeChange({ description: "" }, { description: "new" })).toBe('description: "" → new');
});

test("a conflict in a flow names the rules that came and went, and not the positions of the others", () => {
  const flow = (...ids: string[]) =>
    editable(ids.map((id, route) => ({ id, sql: "x", metadata: { flow: { route } } })));
  expect(describeChange(flow("a", "b"), flow("b", "c"))).toBe("a was removed; c was added");
});
