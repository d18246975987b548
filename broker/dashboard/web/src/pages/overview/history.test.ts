import { expect, test } from "vitest";
import { resample } from "./history";

test("the unfinished step has no rate", () => {
  const steps = [15_000, 15_000, 9000].map((sent, index) => ({ time_stamp: index * 600_000, interval: 600, sent }));
  expect(resample(steps).rate("sent")).toEqual([25, 25, null]);
});
