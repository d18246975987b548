/** Finds the ACL rules that an earlier rule of their list overrides. Where that depends on the client, it reports nothing. */
import type { Schemas } from "../../api/client";

type Rule = Schemas["RuleRecord"];

/** Only the first rules of a list are compared with the others, which bounds the work. */
const EARLIER_MAX = 256;

const CONDITIONS = ["clientid_re", "username_re", "ipaddr", "zone_re", "listener_re"] as const;
const ALL_QOS = [0, 1, 2];

const hasPlaceholder = (level: string) => level.includes("${");

/** Whether `earlier` applies to every client and operation that `later` does. */
const appliesWherever = (earlier: Rule, later: Rule) =>
  ["all", later.action].includes(earlier.action) &&
  ["all", later.retain ?? "all"].includes(earlier.retain ?? "all") &&
  (later.qos ?? ALL_QOS).every((qos) => (earlier.qos ?? ALL_QOS).includes(qos)) &&
  CONDITIONS.every((name) => earlier[name] == null || earlier[name] === later[name]);

/** Whether `earlier` matches every topic that `later` does. */
function coversTopics(earlier: Rule, later: Rule) {
  // For a client that lacks a placeholder's value, an allow rule matches nothing, and a deny rule all from that level on.
  const isWidened = later.permission === "deny" && hasPlaceholder(later.topic);
  if (earlier.topic === later.topic && !(isWidened && earlier.permission === "allow")) return true;
  if ([earlier, later].some(({ topic }) => topic.startsWith("eq ")) || hasPlaceholder(earlier.topic)) return false;
  const [wide, narrow] = [earlier.topic.split("/"), later.topic.split("/")];
  for (const [index, level] of wide.entries()) {
    const other = narrow.at(index);
    // A wildcard does not match a first level that starts with `$`, as a placeholder's value may.
    if (index === 0 && level !== other && other?.startsWith("$")) return false;
    if (level === "#") return true;
    if (other === undefined || other === "#" || (isWidened && hasPlaceholder(other))) return false;
    if (level !== "+" && level !== other) return false;
  }
  return wide.length === narrow.length;
}

/**
 * The earlier rule that decides for all topics of the rule at `index`. A deny rule also matches the subscriptions that only overlap
 * its topics, so below an allow rule it `stillDenies` the wider ones.
 */
export function overridingRule(rules: Rule[], index: number): { by: Rule; stillDenies: boolean } | undefined {
  const rule = rules.at(index);
  if (!rule) return undefined;
  const covering = rules
    .slice(0, Math.min(index, EARLIER_MAX))
    .filter((earlier) => appliesWherever(earlier, rule) && coversTopics(earlier, rule));
  const deniesFilters = rule.permission === "deny" && rule.action !== "publish" && !rule.topic.startsWith("eq ");
  const whole = covering.find(({ permission, topic }) => !deniesFilters || permission === "deny" || topic === "#");
  const by = whole ?? covering.at(0);
  return by && { by, stillDenies: !whole };
}
