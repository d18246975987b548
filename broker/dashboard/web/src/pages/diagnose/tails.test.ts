import { expect, test } from "vitest";
import { TAIL_BYTES, tails } from "./tails";

test("the end of a trace is read in the log of each node", () => {
  expect(tails({ a: TAIL_BYTES })).toEqual([{ size: TAIL_BYTES, position: 0 }]);
  expect(tails({ a: 0, b: 10, c: TAIL_BYTES + 7 })).toEqual([
    { node: "b", size: 10, position: 0 },
    { node: "c", size: TAIL_BYTES + 7, position: 7 },
  ]);
});
