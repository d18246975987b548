/** An ordered list of authenticators or ACL sources. */
import { ArrowDown, ArrowUp, GripVertical } from "lucide-react";
import { useRef, type ReactNode } from "react";
import { send, url, type Json, type Schemas } from "../../api/client";
import { SLOW, useDocument } from "../../api/queries";
import { canWrite } from "../../api/session";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Delete, Edit, IconCommand, openChoices, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Health } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Table, type Column } from "../../ui/Table";
import type { Backend } from "./backends";

export type Entry = Json & { id: string; enable: boolean };

interface Props {
  path: string;
  entries: Entry[];
  backends: Backend[];
  /** The member that names an entry in a new order. */
  orderKey: string;
  counters: Record<string, string>;
  empty: string;
  link: (entry: Entry) => ReactNode;
}

export function addEntry(title: string, path: string, backends: Backend[], intro: string) {
  const configure = ({ name, fields, identity }: Backend) =>
    openForm(`${title}: ${name}`, { intro, fields, initial: identity, submit: (body) => send("POST", path, body) });
  openChoices(
    title,
    backends.map((backend) => ({ ...backend, choose: () => configure(backend) })),
  );
}

function Measured({ path, counter }: { path: string; counter?: string }) {
  const { data } = useDocument<{ status: Schemas["Condition"]; metrics?: Record<string, number> }>(`${path}/status`, {
    every: SLOW,
  });
  return counter ? count(data?.metrics?.[counter]) : <Health status={data?.status} />;
}

export function Chain({ path, entries, backends, orderKey, counters, empty, link }: Props) {
  const dragged = useRef<number>(null);
  const pathOf = (entry: Entry) => path + url`/${entry.id}`;
  const backendOf = (entry: Entry) =>
    backends.find(({ identity }) => Object.entries(identity).every(([key, value]) => entry[key] === value));
  const settingsOf = (entry: Entry) => ({ ...entry, id: undefined, config: undefined });
  const move = (from: number, to: number) => {
    const order = entries.map(({ id }) => ({ [orderKey]: id }));
    order.splice(to, 0, ...order.splice(from, 1));
    if (from !== to) void perform(() => send("PUT", `${path}/order`, order));
  };
  const edit = (entry: Entry, backend: Backend) =>
    openForm(backend.name, {
      // No suggestions: what is absent may be set another way, as a secret in a file.
      fields: (inputs) => backend.fields(inputs).map((field) => ({ ...field, required: false, initial: undefined })),
      initial: settingsOf(entry),
      submit: (body) => send("PUT", pathOf(entry), body),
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
        [t("Status"), (entry) => <Measured path={pathOf(entry)} />],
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
              set={(enable) => send("PUT", pathOf(entry), { ...settingsOf(entry), enable })}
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
            <Delete name={entry.id} run={() => send("DELETE", pathOf(entry))} />
          </>
        );
      }}
    />
  );
}
