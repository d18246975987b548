import { expect, test } from "vitest";
import type { Schemas } from "../../api/client";
import { overridingRule } from "./shadowing";

function rule(text: string, more = {}) {
  const [permission, action, ...topic] = text.split(" ");
  return { permission, action, topic: topic.join(" "), ...more } as Schemas["RuleRecord"];
}

test.each([
  ["allow all a/#", "deny publish a/b", false],
  ["allow all a/#", "deny publish a", false],
  ["allow all #", "deny all a/b", false],
  ["deny all a/+", "allow subscribe a/${username}", false],
  ["deny all a/${username}", "deny all a/${username}", false],
  ["allow all eq a/#", "deny all eq a/#", false],
  ["allow all a/#", "deny all a/b", true],
  ["allow all a/b", "deny subscribe a/b", true],
])("`%s` overrides `%s`", (earlier, later, stillDenies) => {
  expect(overridingRule([rule(earlier), rule(later)], 1)).toEqual({ by: rule(earlier), stillDenies });
  expect(overridingRule([rule(earlier), rule(later)], 0)).toBeUndefined();
});

test.each([
  ["allow publish a/#", "deny all a/b"],
  ["allow all a/+", "deny publish a/#"],
  ["allow all a/+", "deny publish a/b/c"],
  ["allow all #", "deny publish $SYS/a"],
  ["allow all #", "deny publish ${clientid}/a"],
  ["allow all a/+", "deny publish a/${username}"],
  ["allow all a/${username}", "deny publish a/${username}"],
  ["allow all eq a/#", "deny all a/b"],
])("`%s` does not override `%s`", (earlier, later) => {
  expect(overridingRule([rule(earlier), rule(later)], 1)).toBeUndefined();
});

test("a rule with a condition overrides only rules with that condition", () => {
  for (const condition of [{ qos: [0] }, { retain: true }, { ipaddr: "10.0.0.0/8" }]) {
    const earlier = rule("allow all #", condition);
    expect(overridingRule([earlier, rule("deny publish a")], 1)).toBeUndefined();
    expect(overridingRule([earlier, rule("deny publish a", condition)], 1)?.by).toBe(earlier);
  }
});
