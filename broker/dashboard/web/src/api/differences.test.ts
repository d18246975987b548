import { expect, test } from "vitest";
import { describeChange } from "./differences";

test("a conflict names the edited fields of a list's items, and no live ones", () => {
  const before = [
    { id: "a", sql: "x", status: "connected" },
    { id: "b", enable: true },
  ];
  const after = [
    { id: "b", enable: false },
    { id: "a", sql: "x", status: "disconnected" },
  ];
  expect(describeChange(before, after)).toBe("b.enable: true → false");
  expect(describeChange(1, 2)).toBe("1 → 2");
});
