/** The settings of one step. Every keystroke changes the step. */
import { Button, NativeSelect, TextInput } from "@mantine/core";
import { Plus, X } from "lucide-react";
import type { ReactNode } from "react";
import { useActionStates } from "../api/health";
import { idOf, useEvents, useResourceIds } from "../api/rules";
import { ActionStatus } from "../editor/ActionStatus";
import { SqlEditor } from "../editor/SqlEditor";
import { FieldInput } from "../forms/FieldInput";
import { toInput, withValue, type Field } from "../forms/fields";
import { addResource } from "../forms/resources";
import { t } from "../locale/translate";
import { Command, IconCommand } from "../ui/controls";
import { perform } from "../ui/overlays";
import { OPERATORS, type Action, type Step } from "./model";

interface Props<T> {
  value: T;
  onChange: (value: T) => void;
}

function Expression({ label, example, value, onChange }: Props<string> & { label: string; example: string }) {
  return (
    <TextInput
      className="grow"
      classNames={{ input: "mono" }}
      spellCheck={false}
      aria-label={label}
      placeholder={example}
      value={value}
      onChange={(event) => onChange(event.target.value)}
    />
  );
}

function Clauses<T>({
  value,
  onChange,
  blank,
  lines,
}: Props<T[]> & { blank: T; lines: (item: T, set: (change: Partial<T>) => void) => [ReactNode, ReactNode] }) {
  return (
    <>
      {value.map((item, index) => {
        const [first, second] = lines(item, (change) => onChange(value.with(index, { ...item, ...change })));
        return (
          <div key={index} className="clause">
            <div className="row">
              {first}
              {value.length > 1 && (
                <IconCommand label={t("Remove")} icon={<X />} onClick={() => onChange(value.toSpliced(index, 1))} />
              )}
            </div>
            <div className="row">{second}</div>
          </div>
        );
      })}
      <div>
        <Button variant="light" size="compact-sm" leftSection={<Plus />} onClick={() => onChange([...value, blank])}>
          {t("Add")}
        </Button>
      </div>
    </>
  );
}

function Create({ role, created }: { role: "action" | "source"; created: (id: string) => void }) {
  const create = () => addResource(role, (resource) => created(idOf(resource)));
  return (
    <div>
      <Command
        label={role === "action" ? t("New action") : t("New source")}
        icon={<Plus />}
        onClick={() => perform(create)}
      />
    </div>
  );
}

function SourceForm({ value, onChange }: Props<string>) {
  const events = useEvents().filter(({ event }) => event.startsWith("$events/") && !/message.publish$/.test(event));
  const sources = useResourceIds("sources");
  let field: Field = { name: "from", label: t("Topic filter"), placeholder: "sensors/+/temperature" };
  if (value.startsWith("$events/"))
    field = { name: "from", label: t("Event"), options: events.map(({ event }) => event) };
  if (value.startsWith("$bridges/"))
    field = {
      name: "from",
      label: t("Source"),
      options: sources.map((id) => ({ value: `$bridges/${id}`, label: id })),
    };
  return (
    <>
      <FieldInput field={field} value={value} onChange={(from) => onChange(String(from))} />
      {value.startsWith("$bridges/") && <Create role="source" created={(id) => onChange(`$bridges/${id}`)} />}
    </>
  );
}

export function ActionForm({ value, onChange }: Props<Action>) {
  const options = useResourceIds("actions");
  const states = useActionStates([value]);
  if (typeof value === "string")
    return (
      <>
        <FieldInput
          field={{ name: "action", label: t("Action"), options }}
          value={value}
          onChange={(id) => onChange(String(id))}
        />
        {value ? <ActionStatus id={value} state={states.get(value)} /> : <Create role="action" created={onChange} />}
      </>
    );
  if (value.function !== "republish") return <p className="muted">{t("Writes each output to the broker's log.")}</p>;
  const args = value.args ?? {};
  const fields: Field[] = [
    { name: "topic", label: t("Topic"), placeholder: "alerts/${clientid}" },
    {
      name: "payload",
      label: t("Payload"),
      kind: "code",
      help: t("${field} inserts an output field, and ${.} all of them as JSON."),
    },
    { name: "qos", label: "QoS", options: ["${qos}", "0", "1", "2"] },
    { name: "retain", label: t("Retain"), options: ["${retain}", "false", "true"] },
  ];
  return fields.map((field) => (
    <FieldInput
      key={field.name}
      field={field}
      value={toInput(field, args)}
      onChange={(input) => onChange({ ...value, args: withValue(args, field.name, input) })}
    />
  ));
}

export function StepForm({ value: step, onChange }: Props<Step>) {
  switch (step.kind) {
    case "source":
      return <SourceForm value={step.from} onChange={(from) => onChange({ ...step, from })} />;
    case "sink":
      return <ActionForm value={step.action} onChange={(action) => onChange({ ...step, action })} />;
    case "sql":
      return <SqlEditor value={step.sql} onChange={(sql) => onChange({ ...step, sql })} />;
    case "transform":
      return (
        <Clauses
          value={step.outputs}
          blank={{ expression: "", alias: "" }}
          onChange={(outputs) => onChange({ ...step, outputs })}
          lines={(output, set) => [
            <Expression
              label={t("Expression")}
              example="payload.temperature * 1.8 + 32"
              value={output.expression}
              onChange={(expression) => set({ expression })}
            />,
            <>
              <span className="muted">AS</span>
              <Expression
                label={t("Name")}
                example="fahrenheit"
                value={output.alias}
                onChange={(alias) => set({ alias })}
              />
            </>,
          ]}
        />
      );
    case "filter":
      return (
        <>
          {step.conditions.length > 1 && (
            <NativeSelect
              aria-label={t("Conditions")}
              value={step.join}
              data={[
                { value: "AND", label: t("All conditions hold") },
                { value: "OR", label: t("Any condition holds") },
              ]}
              onChange={(event) => onChange({ ...step, join: event.target.value === "OR" ? "OR" : "AND" })}
            />
          )}
          <Clauses
            value={step.conditions}
            blank={{ left: "", operator: "=", right: "" }}
            onChange={(conditions) => onChange({ ...step, conditions })}
            lines={(condition, set) => [
              <Expression
                label={t("Expression")}
                example="payload.temperature"
                value={condition.left}
                onChange={(left) => set({ left })}
              />,
              <>
                <NativeSelect
                  aria-label={t("Operator")}
                  value={condition.operator}
                  data={[...OPERATORS, { value: "", label: t("is true") }]}
                  onChange={(event) => set({ operator: event.target.value })}
                />
                {condition.operator && (
                  <Expression
                    label={t("Value")}
                    example={t("30 or 'text'")}
                    value={condition.right}
                    onChange={(right) => set({ right })}
                  />
                )}
              </>,
            ]}
          />
        </>
      );
  }
}
