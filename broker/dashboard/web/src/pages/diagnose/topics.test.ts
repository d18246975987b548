import { expect, test } from "vitest";
import { indentJson } from "../../ui/format";
import { NO_ACTIVITY, numericFields, ratesOf, TOPICS_MAX, withSample } from "./topics";

const sample = (node: string, names: string[]) => ({
  node,
  interval_ms: 1000,
  missed: 0,
  topics: names.map((topic) => ({ topic, count: 4 })),
});

test("rates are averaged per node and summed, and end when a topic is silent", () => {
  const activity = [sample("a", ["t"]), sample("a", []), sample("b", ["t"])].reduce(withSample, NO_ACTIVITY);
  expect(ratesOf(activity).get("t")).toBe(6);
  expect(ratesOf(Array(10).fill(sample("b", [])).reduce(withSample, activity)).get("t")).toBe(2);
});

test("the topic that was silent longest is evicted", () => {
  const names = Array.from({ length: TOPICS_MAX }, (_, index) => String(index));
  const { topics, hasEvicted } = [sample("a", names), sample("a", ["0", "new"])].reduce(withSample, NO_ACTIVITY);
  expect([topics.size, topics.get("0").count, topics.has("1"), hasEvicted]).toEqual([TOPICS_MAX, 8, false, true]);
});

test("numbers are found at any depth", () => {
  expect([...numericFields("-1.5")]).toEqual([["payload", -1.5]]);
  expect([...numericFields('{"a": {"b": [2]}, "c": null, "d": "3"}')]).toEqual([["payload.a.b.0", 2]]);
});

test("indenting changes neither numbers nor strings", () => {
  const value = { a: [1, {}], 'b": [': " ,\\" };
  expect(indentJson(JSON.stringify(value, null, 1))).toBe(JSON.stringify(value, null, 2));
  expect(indentJson("[12345678901234567891]")).toContain("12345678901234567891");
});
