import { expect, test } from "vitest";
import { ConflictError } from "../api/client";
import { currentDocument, rebase, relocate } from "./edits";
import { toRequest } from "./fields";

test("after a conflict, only the fields that the user has edited replace the other change", () => {
  const fields = ["no_match", "deny_action", "cache.ttl"].map((name) => ({ name, label: name }));
  const old = { no_match: "allow", deny_action: "ignore", cache: { ttl: "1m", excludes: [] } };
  const current = { no_match: "deny", deny_action: "disconnect", cache: { ttl: "2m", excludes: ["a"] } };
  const edit = { basis: old, inputs: { deny_action: "ignore", "cache.ttl": "5m" } };
  const { basis, inputs } = rebase(edit, fields, current);
  expect(basis).toBe(current);
  expect(toRequest(fields, inputs, basis)).toEqual({ ...current, cache: { ttl: "5m", excludes: ["a"] } });
});

test("a form follows a conflict about its own document, or about the resource that it selects from", () => {
  const [mine, theirs] = [{ qos: 0 }, { qos: 1 }];
  expect(currentDocument(new ConflictError(mine, theirs, ""), [mine])).toBe(theirs);
  const ofList = new ConflictError([mine], [theirs], "");
  expect(currentDocument(ofList, [mine])).toBeUndefined();
  expect(currentDocument(ofList, [mine], (all: object[]) => all[0])).toBe(theirs);
});

test.each([
  ["ab", 1, "ab", 1],
  ["ab", 1, "xab", 2],
  ["ab", 1, "b", 0],
  ["ab", 1, "ax", undefined],
  ["aba", 2, "xaba", 3],
  ["aba", 2, "ab", undefined],
])("in %s, item %i is found in %s at %s", (before, index, now, expected) => {
  const rules = (topics: string) => topics.split("").map((topic) => ({ topic }));
  expect(relocate(rules(before), index, rules(now))).toBe(expected);
});
