/** An ordered list of authenticators or ACL sources. */
import { ArrowDown, ArrowUp, GripVertical, Trash2 } from "lucide-react";
import { useRef, type ReactNode } from "react";
import { Link } from "react-router";
import { ifMatch, OPEN_ACCESS, readForUpdate, readUnchanged, send, url, type Json } from "../../api/client";
import { LIVE, useDocument } from "../../api/queries";
import { canWrite } from "../../api/session";
import { MASK } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Edit, IconCommand, openChoices, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Health } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Table, type Column } from "../../ui/Table";
import type { Backend } from "./backends";
import type { ChainKind } from "./impact";
import { approveBackend, hasServer, probe } from "./probe";

export type Entry = Json & { id: string; enable: boolean };

interface Props {
  kind: ChainKind;
  entries: Entry[];
  backends: Backend[];

  counters: Record<string, string>;
  empty: string;

  link: (entry: Entry) => ReactNode;
}

/** `testAs` names an entry that the connection test replaces: a chain cannot have two of a kind. */
export function addEntry(
  title: string,
  { path, probePath, review }: ChainKind,
  backends: Backend[],
  testAs?: (identity: Json) => string | undefined,
) {
  function configure({ name, fields, identity }: Backend) {
    const id = testAs?.(identity);
    openForm<Json>(`${title}: ${name}`, {
      fields,
      initial: identity,
      test: hasServer(identity) ? (settings) => probe(probePath, { id, settings }) : undefined,
      submit: async (settings) => {
        if (hasServer(settings) || settings.use_jwks) await approveBackend(probePath, { id, settings });
        await review({ settings }, Number(settings.enable !== false));
        await send("POST", path, settings);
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
  status_reason?: string;
  node_status?: { node: string; status: string; status_reason?: string; last_error?: string; checked?: boolean }[];
}

function stateOf({ status, status_reason, node_status: nodes = [] }: Measurements) {
  const told = (reason?: string) => (reason === MASK ? t("Only administrators see the reason.") : reason);
  if (status === "stopped") return { status: "disabled" };
  const down = nodes.filter((node) => node.status === "disconnected");
  const where = down.length < nodes.length ? `${down.map(({ node }) => node).join(", ")}: ` : "";
  if (down[0]) return { status: "disconnected", reason: where + (told(down[0].status_reason) ?? "") };
  if (status !== "connected") return { status, reason: told(status_reason) };
  const error = nodes.find(({ last_error }) => last_error)?.last_error;
  if (error) return { status: "failing", reason: told(error) };
  if (nodes.some(({ checked }) => checked === false)) return { status: "checking" };
  return { status: nodes.some(({ checked }) => checked) ? status : "running" };
}

export const isOfKind = (entry: Json, identity: Json) =>
  Object.entries(identity).every(([key, value]) => entry[key] === value);

const settingsOf = (entry: Entry): Json => ({ ...entry, id: undefined, config: undefined });

export async function setEnabled({ path, probePath, review }: ChainKind, entry: Entry, enable: boolean) {
  const { current, save } = await readForUpdate<Entry>(path + url`/${entry.id}`);
  const edit = { id: entry.id, settings: { ...settingsOf(current), enable } };
  if (enable && hasServer(entry)) await approveBackend(probePath, { id: entry.id });
  await review(edit, enable ? 1 : -1);
  await save(edit.settings);
}

function Measured({ path, counter }: { path: string; counter?: string }) {
  const query = useDocument<Measurements>(`${path}/status`, { every: LIVE });
  const data = query.error ? undefined : query.data;
  if (!counter) return <Health {...(data && stateOf(data))} />;
  if (data && !data.metrics) return <span className="muted">{t("See totals")}</span>;
  const value = data?.metrics?.[counter];
  return value && ["failed", "deny"].includes(counter) ? (
    <Link to="/audit?tab=denial">{count(value)}</Link>
  ) : (
    count(value)
  );
}

export function Chain({ kind, entries, backends, counters, empty, link }: Props) {
  const { path, probePath, review } = kind;
  const dragged = useRef<number>(null);
  const pathOf = (entry: Entry) => path + url`/${entry.id}`;
  const backendOf = (entry: Entry) => backends.find(({ identity }) => isOfKind(entry, identity));
  async function remove(entry: Entry) {
    await review({ id: entry.id, delete: true }, entry.enable ? -1 : 0);
    // The review has warned that no entry is left.
    await send("DELETE", pathOf(entry), undefined, entry.enable && entries.length === 1 ? OPEN_ACCESS : {});
  }
  const move = (from: number, to: number) => {
    const [entry, other] = [entries[from], entries[to]];
    if (!entry || !other || from === to) return;
    const position = `${to < from ? "before" : "after"}:${other.id}`;
    const order = entries
      .toSpliced(from, 1)
      .toSpliced(to, 0, entry)
      .map(({ id }) => ({ [kind.orderKey]: id }));
    const idsOf = (list: Entry[] | { sources: Entry[] }) =>
      ("sources" in list ? list.sources : list).map(({ id }) => id);
    void perform(async () => {
      await review({ id: entry.id, position }, 0);
      await send("PUT", `${path}/order`, order, ifMatch(await readUnchanged(path, idsOf(entries), idsOf)));
    });
  };
  const edit = (entry: Entry, backend: Backend) =>
    openForm(backend.name, {
      // No suggestions: what is absent may be set another way, as a secret in a file.
      fields: (inputs) => backend.fields(inputs).map((field) => ({ ...field, required: false, initial: undefined })),
      initial: settingsOf(entry),
      select: settingsOf,
      test: hasServer(entry) ? (settings: Json) => probe(probePath, { id: entry.id, settings }) : undefined,
      submit: async (settings: Json, old) => {
        const change = { id: entry.id, settings };
        if (hasServer(settings) || settings.use_jwks) await approveBackend(probePath, change);
        if (old.enable || settings.enable) await review(change, Number(settings.enable) - Number(old.enable));
        await send("PUT", pathOf(entry), settings, ifMatch(entry));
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
          (entry) => <Toggle name={entry.id} on={entry.enable} set={(enable) => setEnabled(kind, entry, enable)} />,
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
            {backend && (
              <Edit onClick={() => perform(async () => edit(await send<Entry>("GET", pathOf(entry)), backend))} />
            )}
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
