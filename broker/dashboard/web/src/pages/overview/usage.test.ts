import { expect, test } from "vitest";
import { fullest, percent } from "./usage";

const disk = (used: number, limit: number | null) => ({ resource: "disk", used, limit });

test("the fullest node has the largest share of its limit, not the largest usage", () => {
  const nodes = [
    { node: "old" },
    { node: "unlimited", usage: [disk(9000, null)] },
    { node: "large", usage: [disk(500, 1000)] },
    { node: "small", usage: [disk(9, 10)] },
  ];
  expect(fullest(nodes, "disk")?.node).toBe("small");
  expect(fullest([...nodes, { node: "full", usage: [disk(0, 0)] }], "disk")?.node).toBe("full");
  expect(fullest(nodes, "buffer")).toBeUndefined();
});

test("a limit of zero is used up, and no limit has no percentage", () => {
  expect([disk(9, 1000), disk(0, 0), disk(5, null)].map(percent)).toEqual([0, 100, undefined]);
});
