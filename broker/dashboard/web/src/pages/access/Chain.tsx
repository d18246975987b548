/** An ordered list of authenticators or ACL sources. */
import { ArrowDown, ArrowUp, GripVertical, Trash2 } from "lucide-react";
import { useRef, type ReactNode } from "react";
import { send, url, type Json, type Schemas } from "../../api/client";
import { LIVE, useDocument } from "../../api/queries";
import { canWrite } from "../../api/session";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Edit, IconCommand, openChoices, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Banner, Health } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { Table, type Column } from "../../ui/Table";
import type { Backend } from "./backends";
import { approveImpact, type Impact } from "./impact";
import { approveBackend, canProbe, probe } from "./probe";

export type Entry = Json & { id: string; enable: boolean };

interface Props {
  path: string;
  entries: Entry[];
  backends: Backend[];
  /** The member that names an entry in a new order. */
  orderKey: string;
  counters: Record<string, string>;
  empty: string;
  impact: Impact;
  link: (entry: Entry) => ReactNode;
}

interface Addition {
  intro: string;
  impact?: () => ReturnType<Impact>;
  /** Opens in place of the form of the built-in database. */
  builtIn?: () => void;
}

export const enabledIn = (entries: { enable: boolean }[]) => entries.filter(({ enable }) => enable).length;

export function addEntry(title: string, path: string, backends: Backend[], { intro, impact, builtIn }: Addition) {
  function configure({ name, fields, identity }: Backend) {
    if (builtIn && identity.type === "built_in_database") return builtIn();
    openForm(`${title}: ${name}`, {
      intro,
      fields,
      initial: identity,
      test: canProbe(identity) ? probe : undefined,
      submit: async (body: Json) => {
        await approveBackend(body);
        await approveImpact(impact?.());
        await send("POST", path, body);
      },
    });
  }
  openChoices(
    title,
    backends.map((backend) => ({ ...backend, choose: () => configure(backend) })),
  );
}

interface Measurements {
  status: string;
  metrics?: Record<string, number>;
  resource_metrics?: Schemas["ResourceMetrics"];
}

/** The API calls a backend connected until several requests have failed, even one that never answered. */
function stateOf({ status, resource_metrics: requests }: Measurements) {
  if (status === "stopped") return { status: "disabled" };
  if (!requests) return { status: status === "connected" ? "running" : status };
  const failed = requests.failed + requests.dropped;
  const reason =
    failed > 0 ? t("Failed requests: {n}. The broker's log has the cause.", { n: count(failed) }) : undefined;
  if (status !== "connected") return { status, reason };
  if (failed > 0) return { status: requests.success > 0 ? "degraded" : "failing", reason };
  return { status: requests.success > 0 ? status : "untried" };
}

function Measured({ path, counter }: { path: string; counter?: string }) {
  const query = useDocument<Measurements>(`${path}/status`, { every: LIVE });
  const data = query.error ? undefined : query.data;
  return counter ? count(data?.metrics?.[counter]) : <Health {...(data && stateOf(data))} />;
}

export function Chain({ path, impact, entries, backends, orderKey, counters, empty, link }: Props) {
  const dragged = useRef<number>(null);
  const pathOf = (entry: Entry) => path + url`/${entry.id}`;
  const backendOf = (entry: Entry) =>
    backends.find(({ identity }) => Object.entries(identity).every(([key, value]) => entry[key] === value));
  const settingsOf = (entry: Entry) => ({ ...entry, id: undefined, config: undefined });
  const enabled = enabledIn(entries);
  /** `added` is the change in the number of enabled entries. */
  const review = (added = 0) => approveImpact(impact(enabled, enabled + added));
  async function remove(entry: Entry) {
    const effect = entry.enable ? await impact(enabled, enabled - 1) : undefined;
    await approve(
      t("Delete"),
      <>
        {t("Delete {name}? This cannot be undone.", { name: entry.id })}
        {effect && <Banner tone="warn">{effect}</Banner>}
      </>,
    );
    await send("DELETE", pathOf(entry));
  }
  const move = (from: number, to: number) => {
    const order = entries.map(({ id }) => ({ [orderKey]: id }));
    order.splice(to, 0, ...order.splice(from, 1));
    if (from !== to) void perform(() => review().then(() => send("PUT", `${path}/order`, order)));
  };
  const edit = (entry: Entry, backend: Backend) =>
    openForm(backend.name, {
      // No suggestions: what is absent may be set another way, as a secret in a file.
      fields: (inputs) => backend.fields(inputs).map((field) => ({ ...field, required: false, initial: undefined })),
      initial: settingsOf(entry),
      test: canProbe(entry) ? probe : undefined,
      submit: async (body: Json) => {
        await approveBackend(body);
        if (entry.enable) await review();
        await send("PUT", pathOf(entry), body);
      },
    });
  return (
    <Table
      rows={entries}
      empty={empty}
      columns={[
        [
          t("Name"),
          (entry) => (
            <div className="row">
              {canWrite() && <GripVertical className="muted" />}
              <b title={entry.id}>{backendOf(entry)?.name ?? entry.id}</b>
              {link(entry)}
            </div>
          ),
        ],
        [t("Status"), (entry) => <Measured path={pathOf(entry)} />, "wrap"],
        ...Object.entries(counters).map(([counter, title]): Column<Entry> => [
          title,
          (entry) => <Measured path={pathOf(entry)} counter={counter} />,
          "number",
        ]),
        [
          t("Enabled"),
          (entry) => (
            <Toggle
              name={entry.id}
              on={entry.enable}
              set={(enable) =>
                review(enable ? 1 : -1).then(() => send("PUT", pathOf(entry), { ...settingsOf(entry), enable }))
              }
            />
          ),
        ],
      ]}
      rowProps={(_, index) => ({
        draggable: canWrite(),
        onDragStart: () => (dragged.current = index),
        onDragEnd: () => (dragged.current = null),
        onDragOver: (event) => event.preventDefault(),
        onDrop: () => move(dragged.current ?? index, index),
      })}
      controls={(entry, index) => {
        const backend = backendOf(entry);
        return (
          <>
            <IconCommand
              label={t("Move up")}
              icon={<ArrowUp />}
              disabled={index === 0}
              onClick={() => move(index, index - 1)}
            />
            <IconCommand
              label={t("Move down")}
              icon={<ArrowDown />}
              disabled={index === entries.length - 1}
              onClick={() => move(index, index + 1)}
            />
            {backend && <Edit onClick={() => edit(entry, backend)} />}
            <IconCommand
              label={t("Delete")}
              icon={<Trash2 />}
              onClick={() => perform(() => remove(entry), t("Done"))}
            />
          </>
        );
      }}
    />
  );
}
