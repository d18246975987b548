import { useNavigate } from "react-router";
import { url } from "../../api/client";
import { actionPage } from "../../api/health";
import { useRuleCounts, useRules, type Rule } from "../../api/rules";
import { lookOf } from "../../flow/appearance";
import { Canvas, toEdge, toNode, type StepNode } from "../../flow/Canvas";
import { arrange } from "../../flow/layout";
import { linkId, type Link, type Step } from "../../flow/model";
import { flowIdOf } from "../../flow/storage";
import { sinkTraffic, trafficOf, type Traffic } from "../../flow/traffic";
import { t } from "../../locale/translate";
import { Add } from "../../ui/controls";
import { Filter, useFilters } from "../../ui/filters";
import { Banner, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";

const SHOWN_MAX = 50;

function Picture({ rules }: { rules: Rule[] }) {
  const navigate = useNavigate();
  const counts = useRuleCounts(rules.map(({ id }) => id));
  const steps = new Map<string, StepNode["data"]>();
  const links = new Map<string, Link>();
  const traffic = new Map<string, Traffic>();
  const add = (step: Step, rule?: Rule) => {
    const id = rule ? `rule ${rule.id}` : `${lookOf(step).role} ${lookOf(step).title} ${lookOf(step).detail}`;
    steps.set(id, { step, rule });
    return id;
  };
  const connect = (link: Link, flow?: Traffic) => {
    links.set(linkId(link), link);
    if (flow) traffic.set(linkId(link), flow);
  };
  for (const rule of rules) {
    const id = add({ kind: "sql", sql: rule.description || rule.sql }, rule);
    const own = counts?.get(rule.id);
    for (const from of rule.from)
      connect([add({ kind: "source", from }), id], own && trafficOf(own, "matched", "failed.exception"));
    for (const action of rule.actions)
      connect([id, add({ kind: "sink", action })], own && sinkTraffic(own, rule.actions.length));
  }
  const placed = arrange(
    [...steps].map(([id, data]) => ({ id, ...data })),
    [...links.values()],
    420,
  );
  const open = ({ step, rule: shown }: StepNode["data"]) => {
    if (step.kind === "sink" && typeof step.action === "string") void navigate(actionPage(step.action));
    const rule = rules.find(({ id }) => id === shown?.id);
    if (rule) void navigate(url`/flows/designer?id=${flowIdOf(rule)}`);
  };
  return (
    <Canvas
      key={JSON.stringify(rules)}
      traffic={traffic}
      nodesConnectable={false}
      deleteKeyCode={null}
      defaultNodes={placed.map((node) => ({ ...toNode(node), data: { step: node.step, rule: node.rule } }))}
      defaultEdges={[...links.values()].map(toEdge)}
      onNodeClick={(_, node) => open(node.data)}
      onKeyDown={({ key, target }) => {
        const focused = key === "Enter" && steps.get((target as HTMLElement).dataset.id ?? "");
        if (focused) open(focused);
      }}
      hint={rules.length === 0 && t("A flow takes messages or events, filters and transforms them, and sends them on.")}
    />
  );
}

export function Flows() {
  const navigate = useNavigate();
  const { search = "" } = useFilters("search");
  return (
    <Page
      title={t("Flows")}
      about={t("How data moves through this broker. Click a rule to open its flow.")}
      actions={
        <>
          <Filter name="search" label={t("Search")} />
          <Add label={t("New flow")} onClick={() => navigate("/flows/designer")} />
        </>
      }
    >
      <Loaded query={useRules()}>
        {({ data }) => {
          const rules = data.filter(({ id, sql }) => id.includes(search) || sql.includes(search));
          return (
            <>
              {rules.length > SHOWN_MAX && (
                <Banner tone="warn">
                  {t("The first {n} rules are shown. Search to see others.", { n: SHOWN_MAX })}
                </Banner>
              )}
              <Picture rules={rules.slice(0, SHOWN_MAX)} />
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}
