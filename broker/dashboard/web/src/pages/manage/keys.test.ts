import { expect, test } from "vitest";
import { isInList } from "./keys";

test("a field of a list's item is in the list, but the list and a quoted name are not", () => {
  const keys = ["authorization.sources[0].enable", "authorization.sources", 'zones."a[0]".mqtt.max_inflight'];
  expect(keys.map(isInList)).toEqual([true, false, false]);
});
