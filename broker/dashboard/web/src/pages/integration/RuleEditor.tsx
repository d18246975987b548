import { NativeSelect, TextInput } from "@mantine/core";
import { X } from "lucide-react";
import { useState } from "react";
import { useLocation } from "react-router";
import { messageOf, url, type Json } from "../../api/client";
import { refresh, useDocument } from "../../api/queries";
import { saveRule, useEvents, useRuleCounts, type Rule } from "../../api/rules";
import { canWrite } from "../../api/session";
import { DryRun } from "../../editor/DryRun";
import { RecentErrors } from "../../editor/RecentErrors";
import { RuleWarning } from "../../editor/RenderedAction";
import { SqlEditor } from "../../editor/SqlEditor";
import { TestPane } from "../../editor/TestPane";
import { lookOf } from "../../flow/appearance";
import type { Action } from "../../flow/model";
import { REPUBLISH } from "../../flow/Palette";
import { ActionForm } from "../../flow/StepForm";
import { t } from "../../locale/translate";
import { Command, IconCommand } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { count } from "../../ui/format";
import { Banner, Card, Figures, Page } from "../../ui/layout";
import { notify } from "../../ui/overlays";
import { Empty, Loaded } from "../../ui/states";
import { useUnsavedWarning } from "../../ui/unsaved";
import { DeadLetters } from "./DeadLetters";

const BLANK: Rule = {
  id: "",
  from: [],
  enable: true,
  actions: [],
  sql: 'SELECT clientid, payload.temperature AS temperature\nFROM "sensors/#"\nWHERE temperature > 30',
};
const ACTIONS: Action[] = [REPUBLISH, "", { function: "console" }];
const titleOf = (action: Action) => lookOf({ kind: "sink", action }).title;

/** A level with a quote or a backslash becomes a wildcard, so that a publisher cannot write SQL. */
function ruleFor(topic: string): Rule {
  const filter = topic
    .split("/")
    .map((level) => (/["'\\]/.test(level) ? "+" : level))
    .join("/");
  return { ...BLANK, sql: `SELECT clientid, topic, payload\nFROM "${filter}"` };
}

function Counters({ id }: { id: string }) {
  const counts = useRuleCounts([id])?.get(id);
  const names = {
    matched: t("Matched"),
    passed: t("Passed"),
    "failed.exception": t("SQL errors"),
    "actions.success": t("Actions done"),
    "actions.failed": t("Actions failed"),
    "actions.discarded": t("Dropped"),
  };
  return (
    <Figures
      items={Object.entries(names).map(([name, label]) => [
        label,
        count(counts?.total[name]),
        `${count(counts?.rate[name])}/s`,
      ])}
    />
  );
}

function RuleDeadLetters({ id }: { id: string }) {
  const total = useRuleCounts([id])?.get(id)?.total.dead_letters;
  return <DeadLetters owner="rules" id={id} total={total} />;
}

function ActionList({ actions, onChange }: { actions: Action[]; onChange: (actions: Action[]) => void }) {
  const add = canWrite() && (
    <NativeSelect
      size="xs"
      aria-label={t("Add action")}
      value=""
      data={[{ value: "", label: t("Add action") }, ...ACTIONS.map(titleOf)]}
      onChange={(event) =>
        onChange([...actions, ...ACTIONS.filter((action) => titleOf(action) === event.target.value)])
      }
    />
  );
  return (
    <Card title={t("Actions")} actions={add}>
      {actions.length === 0 && <Empty>{t("Without an action, the rule only counts.")}</Empty>}
      {actions.map((action, index) => (
        <fieldset key={index} className="clause" disabled={!canWrite()} style={{ margin: 0, padding: 12 }}>
          <div className="row">
            <b className="grow">{titleOf(action)}</b>
            <IconCommand label={t("Remove")} icon={<X />} onClick={() => onChange(actions.toSpliced(index, 1))} />
          </div>
          <ActionForm value={action} onChange={(changed) => onChange(actions.with(index, changed))} />
        </fieldset>
      ))}
    </Card>
  );
}

function Editor({ initial, sample, named }: { initial: Rule; sample?: Json; named: (id: string) => void }) {
  const [rule, setRule] = useState(initial);
  const [failure, setFailure] = useState<string>();
  const events = useEvents();
  const [saved, setSaved] = useState(initial);
  const exists = initial.id !== "";
  // Not `initial`, which follows the changes of others while the input does not.
  const [basis, setBasis] = useState(initial);
  useUnsavedWarning(rule !== saved);
  const change = (changes: Partial<Rule>) => setRule((old) => ({ ...old, ...changes }));
  async function save() {
    setFailure(undefined);
    try {
      setBasis(await saveRule(rule, exists ? basis : undefined));
      setSaved(rule);
      notify(t("Saved"));
      await refresh();
      named(rule.id);
    } catch (error) {
      setFailure(messageOf(error));
    }
  }
  const examples = canWrite() && (
    <NativeSelect
      size="xs"
      aria-label={t("Examples")}
      value=""
      data={[
        { value: "", label: t("Examples") },
        ...events.map(({ title, sql_example }) => ({ value: sql_example, label: title })),
      ]}
      onChange={(event) => change({ sql: event.target.value })}
    />
  );
  return (
    <Page
      title={exists ? rule.id : t("Add rule")}
      actions={<Command primary label={t("Save")} disabled={!rule.id} onClick={save} />}
    >
      {failure && <Banner tone="bad">{failure}</Banner>}
      {initial.warnings?.map((warning) => (
        <RuleWarning key={warning} text={warning} />
      ))}
      {exists && <Counters id={initial.id} />}
      <div className={canWrite() ? "columns top" : "stack"}>
        <div className="stack">
          <Card title="SQL" actions={examples}>
            <SqlEditor value={rule.sql} onChange={(sql) => change({ sql })} />
            <div className="fields">
              <TextInput
                label={t("Name")}
                required
                disabled={exists}
                value={rule.id}
                onChange={(event) => change({ id: event.target.value })}
              />
              <TextInput
                label={t("Description")}
                disabled={!canWrite()}
                value={rule.description ?? ""}
                onChange={(event) => change({ description: event.target.value })}
              />
            </div>
          </Card>
          <ActionList actions={rule.actions} onChange={(actions) => change({ actions })} />
        </div>
        {canWrite() && (
          <div className="stack">
            <Card title={t("Test")}>
              <TestPane statements={[rule.sql]} actions={rule.actions.filter(Boolean)} sample={sample} />
            </Card>
            {exists && <DryRun key={rule.sql} rule={rule} />}
          </div>
        )}
      </div>
      {exists && <RecentErrors id={initial.id} />}
      {exists && <RuleDeadLetters id={initial.id} />}
    </Page>
  );
}

export function RuleEditor() {
  const [id, setId] = useParam("id");
  const rule = useDocument<Rule>(url`/rules/${id}`, { enabled: id !== "" });
  // A message from the live topic tree.
  const sample = useLocation().state as { topic: string } | null;
  if (id === "" && sample) return <Editor initial={ruleFor(sample.topic)} sample={sample} named={setId} />;
  if (id === "") return <Editor initial={BLANK} named={setId} />;
  return (
    <Loaded stale query={{ ...rule, data: rule.isFetchedAfterMount ? rule.data : undefined }}>
      {(initial) => <Editor key={id} initial={initial} named={setId} />}
    </Loaded>
  );
}
