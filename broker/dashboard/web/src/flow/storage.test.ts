import { expect, test } from "vitest";
import { stubServer } from "../api/stubServer";
import { linkId } from "./model";
import { disabledNodes, formerRules, loadFlow, saveFlow } from "./storage";
import { routeTraffic } from "./traffic";
import { toGraph, toRoutes } from "./translate";

const statements = [
  { sql: 'SELECT *\nFROM "t"\nWHERE a > 1', actions: ["http:a"] },
  { sql: 'SELECT b\nFROM "t"', actions: ["http:b"] },
];
const drawn = toGraph(statements);
drawn.nodes[0].x = -777;
const rule = (id: string, index: number, flow: object) => ({
  ...statements[index],
  id,
  from: ["t"],
  enable: true,
  metadata: { flow },
});
const rules = [
  rule("f_2", 1, { id: "f", route: 1 }),
  rule("f", 0, { id: "f", versions: JSON.stringify([{ at: 1, graph: drawn }]) }),
];

test("a flow opens as it was drawn", () => {
  expect(loadFlow("f", rules)).toMatchObject({ graph: drawn, rules: [{ id: "f" }, { id: "f_2" }] });
});

test("SQL that was edited by hand wins over the drawing", () => {
  const { graph } = loadFlow("f", rules.with(0, { ...rules[0], sql: 'SELECT c\nFROM "t"' }));
  expect(toRoutes(graph).map(({ sql }) => sql)).toEqual([statements[0].sql, 'SELECT c\nFROM "t"']);
});

test("a link shows what matched before a filter, and what passed after it", () => {
  const traffic = routeTraffic(toRoutes(drawn), [
    { total: { matched: 10, passed: 4, "actions.failed": 1 }, rate: { passed: 2 } },
  ]);
  expect(traffic.get(linkId(["n1", "n2"]))).toEqual({ total: 10, rate: 0, failed: 0 });
  expect(traffic.get(linkId(["n2", "n3"]))).toEqual({ total: 4, rate: 2, failed: 1 });
});

test("a branch keeps its rule when an earlier one is removed", () => {
  const isKept = (id: string) => !["n2", "n3"].includes(id);
  const graph = {
    nodes: drawn.nodes.filter(({ id }) => isKept(id)),
    links: drawn.links.filter((link) => link.every(isKept)),
  };
  expect(formerRules(loadFlow("f", rules), toRoutes(graph))).toMatchObject([{ id: "f_2" }]);
});

test("a save keeps the versions that were added since the flow was opened", async () => {
  const versions = JSON.stringify([2, 1].map((at) => ({ at, graph: drawn })));
  const newer = rules.with(1, rule("f", 0, { id: "f", versions }));
  stubServer(async (request) => Response.json(request.method === "PUT" ? await request.json() : newer));
  const saved = await saveFlow(loadFlow("f", rules), drawn, []);
  expect(saved.versions.slice(1).map(({ at }) => at)).toEqual([2, 1]);
});

test("a disabled branch is marked, without the nodes that it shares with a running one", () => {
  const marked = (...enabled: boolean[]) => {
    const flow = loadFlow(
      "f",
      rules.map((rule, index) => ({ ...rule, enable: enabled[index] })),
    );
    return [...disabledNodes(flow, toRoutes(drawn))].sort();
  };
  expect(marked(true, true)).toEqual([]);
  expect(marked(true, false)).toEqual(["n2", "n3"]);
  expect(marked(false, false)).toEqual(drawn.nodes.map(({ id }) => id).sort());
});
