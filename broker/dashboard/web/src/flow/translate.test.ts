import { expect, test } from "vitest";
import { parseGraph } from "./file";
import { mayLink, type Graph, type Step } from "./model";
import { parseStatement } from "./sql";
import { toGraph, toRoutes } from "./translate";

const source = (from: string): Step => ({ kind: "source", from });
const sink = (action: string): Step => ({ kind: "sink", action });
const filter = (join: "AND" | "OR", ...names: string[]): Step => ({
  kind: "filter",
  join,
  conditions: names.map((left) => ({ left, operator: ">", right: "1" })),
});
const transform = (expression: string, alias = ""): Step => ({ kind: "transform", outputs: [{ expression, alias }] });

/** `links` is like `ab bc`: each pair of letters is a link. */
const graph = (steps: Record<string, Step>, links: string): Graph => ({
  nodes: Object.entries(steps).map(([id, step]) => ({ id, step, x: 0, y: 0 })),
  links: links
    .split(" ")
    .filter(Boolean)
    .map(([from, to]) => [from, to]),
});
const rules = (flow: Graph) => toRoutes(flow).map(({ sql, actions }) => [sql.replaceAll("\n", " "), ...actions]);

test("filters and transforms in a row are one rule", () => {
  const steps = {
    a: source("t/#"),
    b: source("u"),
    c: filter("OR", "x", "y"),
    d: transform("x * 2", "z"),
    e: filter("AND", "z"),
    f: transform("topic"),
    g: sink("http:a"),
  };
  expect(rules(graph(steps, "ac bc cd de ef fg"))).toEqual([
    ['SELECT x * 2 AS z, topic FROM "t/#", "u" WHERE (x > 1 OR y > 1) AND z > 1', "http:a"],
  ]);
});

test("a filter reads a field as it is where the filter is drawn", () => {
  const steps = { a: source("t"), b: filter("AND", "qos"), c: transform("qos * 2", "qos"), d: filter("AND", "qos") };
  const { a, b, c, d } = steps;
  expect(rules(graph({ a, b, c }, "ab bc"))).toEqual([['FOREACH [1] DO qos * 2 AS qos FROM "t" WHERE qos > 1']]);
  const sql = 'SELECT qos * 2 AS qos FROM "t" WHERE qos > 1';
  expect(rules(graph({ a, c, d }, "ac cd"))).toEqual([[sql]]);
  expect(parseStatement(sql)?.steps).toEqual([c, d]);
  expect(() => toRoutes(graph(steps, "ab bc cd"))).toThrow(expect.objectContaining({ node: "c" }));
});

test("each branch is a rule", () => {
  const steps = { a: source("t"), b: filter("AND", "x"), c: filter("AND", "y"), d: sink("http:a"), e: sink("http:b") };
  expect(rules(graph(steps, "ab bc bd cd ce ae"))).toEqual([
    ['SELECT * FROM "t" WHERE x > 1', "http:a"],
    ['SELECT * FROM "t" WHERE x > 1 AND y > 1', "http:a", "http:b"],
    ['SELECT * FROM "t"', "http:b"],
  ]);
});

test.each([
  'SELECT * FROM "a/#", "a/+"',
  "SELECT payload.a AS a, concat('x, y', ' from ') AS b FROM \"t\" WHERE a >= 1 AND topic =~ 't/#'",
  'SELECT * FROM "t" WHERE a = 1 AND b = 2 OR c = 3',
  'SELECT * FROM "t" WHERE a = 1 AND (b = 2 OR c = 3)',
  'SELECT * FROM "t" WHERE (a + 1) * (b + 1) > 2 AND NOT (c = 1 OR d = 1) AND e <> 1',
  'SELECT CASE WHEN a > 1 AND b > 1 THEN 1 ELSE 0 END AS c, [1, 2] AS d, payload.from, payload.end FROM "t"',
  "SELECT * FROM 'a\"b' WHERE x = ' or '",
])("%s survives the canvas", (sql) => {
  const flow = toGraph([{ sql, actions: ["http:a"] }]);
  expect(flow.nodes[0].step.kind).toBe("source");
  expect(rules(flow)).toEqual([[sql, "http:a"]]);
});

test("OR without spaces keeps its brackets", () => {
  expect(rules(toGraph([{ sql: 'SELECT * FROM "t" WHERE a = 1 AND ((b)OR(c))', actions: [] }]))).toEqual([
    ['SELECT * FROM "t" WHERE a = 1 AND ((b)OR(c))'],
  ]);
});

test("a comparison opens as its three parts", () => {
  expect(parseStatement("select *\nfrom 't'\nwhere payload.t>=30")?.steps).toEqual([
    { kind: "filter", join: "AND", conditions: [{ left: "payload.t", operator: ">=", right: "30" }] },
  ]);
});

test.each(['FOREACH payload.list DO item FROM "t"', 'SELECT * FROM "t" -- why', 'SELECT (a FROM "t"', "SELECT *"])(
  "%s stays an SQL node",
  (sql) => {
    const flow = toGraph([{ sql, actions: ["http:a"] }]);
    expect(flow.nodes.map(({ step }) => step.kind)).toEqual(["sql", "sink"]);
    expect(rules(flow)).toEqual([[sql, "http:a"]]);
  },
);

test("a mistake names its node", () => {
  expect(() => toRoutes(graph({ a: source("t"), b: sink("http:a") }, ""))).toThrow(
    expect.objectContaining({ node: "b" }),
  );
  expect(() => toRoutes(graph({ a: source("") }, ""))).toThrow(expect.objectContaining({ node: "a" }));
});

test("the number of routes is bounded", () => {
  const names = [..."bcdefghijk"];
  const steps = { a: source("t"), ...Object.fromEntries(names.map((name) => [name, filter("AND", name)])) };
  const links = names.flatMap((from, index) => names.slice(index + 1).map((to) => from + to));
  expect(() => toRoutes(graph(steps, `ab ${links.join(" ")}`))).toThrow("at most 32");
});

test("a link cannot close a loop or lead into a source", () => {
  const flow = graph({ a: source("t"), b: filter("AND", "x"), c: filter("AND", "y") }, "ab bc");
  expect(["ac", "cb", "bb", "ba", "ab"].map(([from, to]) => mayLink(flow, [from, to]))).toEqual([
    true,
    false,
    false,
    false,
    false,
  ]);
});

test("an imported file is checked", () => {
  const steps = { a: source("t"), b: filter("AND", "x"), c: transform("y") };
  expect(parseGraph(graph(steps, "ab bc"))).toEqual(graph(steps, "ab bc"));
  for (const bad of [
    null,
    {},
    graph(steps, "bc cb"),
    graph(steps, "az"),
    { nodes: [{ id: "a", x: 0, y: 0, step: { kind: "filter" } }], links: [] },
  ])
    expect(parseGraph(bad)).toBeNull();
});
