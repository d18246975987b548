/** The dialogs that create and edit connectors, actions and sources, drawn from the schemas that the broker publishes. */
import { ifMatch, send, url, type Json } from "../api/client";
import { idOf, type Resource } from "../api/rules";
import { t } from "../locale/translate";
import { openChoices, type Choice } from "../ui/controls";
import { connectorFields } from "./connector";
import type { Field } from "./fields";
import { openForm } from "./Form";
import type { JsonSchema } from "./schema";

export type Role = "connector" | "action" | "source";
export type Kind = { type: string; title: string } & Record<Role, JsonSchema | null>;

export const addLabel = (role: Role) =>
  ({ connector: t("Add connector"), action: t("Add action"), source: t("Add source") })[role];

interface Options {
  existing?: Resource;
  /** The names of the connectors to choose from. */
  connectors?: string[];
  intro?: string;
  saved?: (resource: Resource) => void;
}

const namesOf = (connectors: Resource[], kind: Kind) =>
  connectors.filter(({ type }) => type === kind.type).map(({ name }) => name);

function configure(role: Role, kind: Kind, { existing, connectors, intro, saved }: Options) {
  const schema = kind[role] ?? {};
  const own: Field[] = [{ name: "name", label: t("Name"), required: true, fixed: existing !== undefined }];
  if (role !== "connector") own.push({ name: "connector", label: t("Connector"), required: true, options: connectors });
  // Without the status, which is not a setting.
  const select = (resource: object) =>
    Object.fromEntries(Object.entries(resource).filter(([key]) => key === "name" || key in (schema.properties ?? {})));
  openForm<Json>(existing ? kind.title : `${addLabel(role)}: ${kind.title}`, {
    intro,
    fields: [...own, ...connectorFields(schema)],
    initial: select(existing ?? {}),
    select,
    test: (body) => send("POST", `/${role}s_probe`, { ...body, type: kind.type }),
    submit: ({ name, ...body }) =>
      existing
        ? send("PUT", url`/${role}s/${idOf(existing)}`, body, ifMatch(existing))
        : send("POST", `/${role}s`, { ...body, name, type: kind.type }),
    after: (resource) => saved?.(resource as Resource),
  });
}

const load = () => Promise.all([send<Kind[]>("GET", "/connector_schemas"), send<Resource[]>("GET", "/connectors")]);

export async function editResource(role: Role, shown: Resource) {
  const [[kinds, connectors], existing] = await Promise.all([
    load(),
    send<Resource>("GET", url`/${role}s/${idOf(shown)}`),
  ]);
  const kind = kinds.find(({ type }) => type === existing.type);
  if (kind) configure(role, kind, { existing, connectors: namesOf(connectors, kind) });
}

/** An action or a source uses an existing connector, or begins with the form of a new one. */
export async function addResource(role: Role, saved?: Options["saved"]) {
  const [all, existing] = await load();
  const kinds = all.filter((kind) => kind[role]);
  const finish = (kind: Kind, connectors?: string[]) => configure(role, kind, { connectors, saved });
  const alone = (kind: Kind): Choice => ({
    name: kind.title,
    about: [kind.action && t("Actions"), kind.source && t("Sources")].filter(Boolean).join(", "),
    choose: () => finish(kind),
  });
  const withExisting = (kind: Kind): Choice[] => {
    const names = namesOf(existing, kind);
    return names.length > 0 ? [{ name: kind.title, about: names.join(", "), choose: () => finish(kind, names) }] : [];
  };
  const withNew = (kind: Kind): Choice => ({
    name: kind.title,
    about: t("With a new connector"),
    choose: () =>
      configure("connector", kind, {
        intro: t("Step 1 of 2: the connection to the other system."),
        saved: ({ name }) => finish(kind, [name]),
      }),
  });
  openChoices(
    addLabel(role),
    role === "connector" ? kinds.map(alone) : [...kinds.flatMap(withExisting), ...kinds.map(withNew)],
  );
}
