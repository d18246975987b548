import { expect, test } from "vitest";
import { resample } from "./history";

test("a rate counts only the sampled part of a step", () => {
  const steps = (...seconds: number[]) =>
    seconds.map((covered, index) => ({ time_stamp: index * 600_000, covered, sent: covered * 25 }));
  expect(resample(steps(100, 600, 360)).rate("sent")).toEqual([25, 25, 25]);
  expect(resample(steps(600, 10)).rate("sent")).toEqual([25, null]);
});
