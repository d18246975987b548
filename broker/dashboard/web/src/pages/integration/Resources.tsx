/** Connectors, actions and sources. Their forms are drawn from the schemas that the broker publishes. */
import { send, url, type Json } from "../../api/client";
import { SLOW, useDocument } from "../../api/queries";
import { idOf, type Resource } from "../../api/rules";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { fieldsOf, type JsonSchema } from "../../forms/schema";
import { t } from "../../locale/translate";
import { Add, Delete, Edit, openChoices, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Card, Health, Page, Tags } from "../../ui/layout";
import { notify } from "../../ui/overlays";
import { QueryTable, type Column } from "../../ui/Table";

type Role = "connector" | "action" | "source";
type Kind = { type: string; title: string } & Record<Role, JsonSchema | null>;

function Counter({ path, name }: { path: string; name: string }) {
  return count(
    useDocument<{ metrics: Record<string, number> }>(`${path}/metrics`, { every: SLOW / 2 }).data?.metrics[name],
  );
}

function Resources({
  role,
  title,
  about,
  addLabel,
  counters,
}: {
  role: Role;
  title: string;
  about: string;
  addLabel: string;
  counters: Record<string, string>;
}) {
  const base = `/${role}s`;
  const list = useDocument<Resource[]>(base, { every: SLOW / 2 });
  const connectors = useDocument<Resource[]>("/connectors").data ?? [];
  const kinds = useDocument<Kind[]>("/connector_schemas").data?.filter((kind) => kind[role]) ?? [];
  const pathOf = (resource: Resource) => base + url`/${idOf(resource)}`;
  const kindOf = (resource: Resource) => kinds.find(({ type }) => type === resource.type);
  const connectorsOf = (kind: Kind) => connectors.filter(({ type }) => type === kind.type).map(({ name }) => name);

  function configure(kind: Kind, existing?: Resource) {
    const schema = kind[role] ?? {};
    const own: Field[] = [{ name: "name", label: t("Name"), required: true, fixed: existing !== undefined }];
    if (role !== "connector")
      own.push({ name: "connector", label: t("Connector"), required: true, options: connectorsOf(kind) });
    openForm<Json>(kind.title, {
      fields: [...own, ...fieldsOf(schema).filter(({ name }) => name !== "connector" && name !== "enable")],
      // Without the status, which is not a setting.
      initial: Object.fromEntries(
        Object.entries(existing ?? {}).filter(([key]) => key === "name" || key in (schema.properties ?? {})),
      ),
      test: (body) => send("POST", `${base}_probe`, { ...body, type: kind.type }),
      submit: ({ name, ...body }) =>
        existing ? send("PUT", pathOf(existing), body) : send("POST", base, { ...body, name, type: kind.type }),
    });
  }
  function add() {
    const usable = kinds.filter((kind) => role === "connector" || connectorsOf(kind).length > 0);
    if (usable.length === 0) return notify(t("Add a connector of a suitable type first."), true);
    const uses = (kind: Kind) =>
      role === "connector"
        ? [kind.action && t("Actions"), kind.source && t("Sources")].filter(Boolean)
        : connectorsOf(kind);
    openChoices(
      addLabel,
      usable.map((kind) => ({ name: kind.title, about: uses(kind).join(", "), choose: () => configure(kind) })),
    );
  }

  const users = (row: Resource) =>
    [row.actions, row.sources, row.rules].flatMap((names) => (Array.isArray(names) ? names.map(String) : []));
  return (
    <Page title={title} about={about} actions={<Add label={addLabel} onClick={add} />}>
      <Card flush>
        <QueryTable
          query={list}
          empty={t("Nothing is set up yet.")}
          columns={[
            [t("Name"), (row) => <b>{row.name}</b>],
            [t("Type"), (row) => kindOf(row)?.title ?? row.type],
            [
              t("Status"),
              (row) => (
                <>
                  <Health status={row.status} />
                  <div className="muted">{row.status_reason}</div>
                </>
              ),
              "wrap",
            ],
            [t("Used by"), (row) => <Tags items={users(row)} />, "wrap"],
            ...Object.entries(counters).map(([name, label]): Column<Resource> => [
              label,
              (row) => <Counter path={pathOf(row)} name={name} />,
              "number",
            ]),
            [
              t("Enabled"),
              (row) => (
                <Toggle
                  name={row.name}
                  on={row.enable !== false}
                  set={(on) => send("PUT", `${pathOf(row)}/enable/${on}`)}
                />
              ),
            ],
          ]}
          controls={(row) => {
            const kind = kindOf(row);
            return (
              <>
                {kind && <Edit onClick={() => configure(kind, row)} />}
                <Delete name={row.name} run={() => send("DELETE", pathOf(row))} />
              </>
            );
          }}
        />
      </Card>
    </Page>
  );
}

export const Connectors = () => (
  <Resources
    role="connector"
    title={t("Connectors")}
    about={t("Connections to other systems, shared by actions and sources.")}
    addLabel={t("Add connector")}
    counters={{}}
  />
);

export const Actions = () => (
  <Resources
    role="action"
    title={t("Actions")}
    about={t("An action sends the output of rules through a connector.")}
    addLabel={t("Add action")}
    counters={{ success: t("Sent"), queuing: t("Queued"), failed: t("Failed"), dropped: t("Dropped") }}
  />
);

export const Sources = () => (
  <Resources
    role="source"
    title={t("Sources")}
    about={t("A source feeds rules with messages from another system.")}
    addLabel={t("Add source")}
    counters={{ received: t("Received") }}
  />
);
