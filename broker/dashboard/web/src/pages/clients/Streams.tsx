import { TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { Eraser, Eye, MailX } from "lucide-react";
import { useState } from "react";
import { api, readForUpdate, send, url, type Schemas } from "../../api/client";
import { LIVE, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, confirm, Delete, Edit, IconCommand } from "../../ui/controls";
import { useTabs } from "../../ui/filters";
import { localTimeToIso, bytes, count, duration, time } from "../../ui/format";
import { Card, Mono, Page, Status } from "../../ui/layout";
import { approve, notify, openDialog, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Payload, payloadPreview } from "../../ui/Payload";
import { QueryTable, type Column } from "../../ui/Table";

type Kind = "stream" | "queue";
type Stream = Schemas["Stream"];

const fields = (kind: Kind, fixed: boolean): Field[] => [
  { name: "name", label: t("Name"), required: true, fixed },
  { name: "topic_filter", label: t("Topic filter"), required: true, fixed },
  { name: "data_retention_period", label: t("Retention period"), required: true, initial: "7d" },
  {
    name: "limits.max_shard_message_bytes",
    label: t("Size limit"),
    required: true,
    initial: "infinity",
    help: kind === "queue" ? t("Such as 10GB.") : t("Such as 10GB. Beyond a limit, the oldest messages are deleted."),
  },
  { name: "limits.max_shard_message_count", label: t("Message limit"), required: true, initial: "infinity" },
  {
    name: "key_expression",
    label: t("Key expression"),
    initial: "message.from",
    fixed,
    help: t("message.from is the publisher's client ID, and message.topic the topic."),
  },
  { name: "is_lastvalue", label: t("Keep only the last value per key"), kind: "switch", fixed },
  ...(kind === "queue" ? queueFields() : []),
];

const queueFields = (): Field[] => [
  {
    name: "overflow",
    label: t("At a limit"),
    required: true,
    initial: "auto",
    options: [
      { value: "auto", label: t("Refuse publishers, except in a last-value queue") },
      { value: "refuse_publisher", label: t("Refuse publishers") },
      { value: "drop_oldest", label: t("Delete the oldest messages") },
    ],
  },
  { name: "ack_timeout", label: t("Acknowledgement timeout"), required: true, initial: "30s" },
  { name: "prefetch", label: t("Prefetch per consumer"), kind: "number", required: true, initial: 32 },
  { name: "is_ordered", label: t("Deliver in order per key"), kind: "switch" },
  { name: "max_deliveries", label: t("Delivery limit"), kind: "number", required: true, initial: 20 },
  { name: "dead_letter_topic", label: t("Dead-letter topic"), help: t("If empty, dead letters are kept for replay.") },
  { name: "retry_delay", label: t("First retry delay"), initial: "1s", advanced: true },
  { name: "max_retry_delay", label: t("Longest retry delay"), initial: "1m", advanced: true },
  { name: "dead_letter_ttl", label: t("Dead-letter lifetime"), initial: "14d", advanced: true },
  { name: "max_dead_letter_bytes", label: t("Dead-letter queue size"), initial: "256MB", advanced: true },
];

const DEAD_LETTERS = "/queue/{name}/dead_letters";

function Messages({ route, name }: { route: `/${Kind}/{name}/messages` | typeof DEAD_LETTERS; name: string }) {
  const [inputs, setInputs] = useState<{ start?: string; topic?: string }>({});
  const [range] = useDebouncedValue(inputs, 250);
  const [shown, show] = useState<number>();
  const { byCursor, pager } = usePaging(range);
  const messages = useGet(route, {
    path: { name },
    query: { ...range, start: range.start && localTimeToIso(range.start), ...byCursor },
  });
  const input = (key: keyof typeof inputs, label: string, placeholder: string) => (
    <TextInput
      className="grow"
      label={label}
      placeholder={placeholder}
      onChange={(event) => setInputs({ ...inputs, [key]: event.target.value || undefined })}
    />
  );
  return (
    <>
      <div className="row">
        {input("start", t("Start: offset, time or age"), "0, 2027-01-31, -1h")}
        {input("topic", t("Topic filter"), "#")}
      </div>
      <QueryTable
        query={messages}
        empty={
          messages.data?.meta.hasnext ? t("No match so far. The search continues on the next page.") : t("No messages.")
        }
        columns={[
          [t("Offset"), (row) => row.offset, "number"],
          [route === DEAD_LETTERS ? t("Time") : t("Published at"), (row) => time(row.publish_at)],
          [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
          [
            t("Payload"),
            (row) =>
              row.offset === shown ? <Payload base64={row.payload} /> : <Mono>{payloadPreview(row.payload)}</Mono>,
            "wrap",
          ],
        ]}
        controls={({ offset }) => (
          <IconCommand label={t("View")} icon={<Eye />} onClick={() => show(offset === shown ? undefined : offset)} />
        )}
      />
      {pager(messages)}
    </>
  );
}

function DeadLetters({ name }: { name: string }) {
  const path = url`/queue/${name}/dead_letters`;
  const total = useGet("/queue/{name}", { path: { name } }, { every: LIVE }).data?.stats?.stored_dead_letters;
  const n = count(total ?? undefined);
  async function replay() {
    await approve(t("Replay"), t("Move the dead letters ({n}) back to the queue? Correct the cause first.", { n }));
    const result = await send<Schemas["DeadLetterChange"]>("POST", `${path}/replay`);
    notify(t("Replayed: {n}. Remaining: {remaining}.", { n: count(result.count), remaining: count(result.remaining) }));
  }
  const purge = () =>
    confirm(t("Purge"), t("Delete all dead letters ({n})? This cannot be undone.", { n }), () => send("DELETE", path));
  return (
    <>
      <div className="row">
        <Command primary label={t("Replay")} disabled={!total} onClick={() => perform(replay)} />
        <Command label={t("Purge")} disabled={!total} onClick={purge} />
      </div>
      <Messages route={DEAD_LETTERS} name={name} />
    </>
  );
}

function Controls({ kind, stream }: { kind: Kind; stream: Stream }) {
  const name = stream.name ?? "";
  const params = { path: { name } };
  // The API keeps the value of an omitted field.
  const emptied = kind === "queue" ? { dead_letter_topic: "" } : {};
  async function edit() {
    const { current, save } = await readForUpdate<Stream>(url`/${kind}/${name}`);
    openForm<Stream>(name, {
      fields: fields(kind, true),
      initial: current,
      submit: (body) => save({ ...emptied, ...body }),
    });
  }
  const purge = () =>
    confirm(t("Purge"), t("Delete all messages of {name}?", { name }), () =>
      api.DELETE(`/${kind}/{name}/messages`, { params }),
    );
  return (
    <>
      <IconCommand
        label={t("Browse")}
        icon={<Eye />}
        onClick={() => openDialog(name, <Messages route={`/${kind}/{name}/messages`} name={name} />, 960)}
      />
      {kind === "queue" && (
        <IconCommand
          label={t("Dead letters")}
          icon={<MailX />}
          onClick={() => openDialog(t("Dead letters of {name}", { name }), <DeadLetters name={name} />, 960)}
        />
      )}
      <Edit onClick={() => perform(edit)} />
      <IconCommand label={t("Purge")} icon={<Eraser />} onClick={purge} />
      <Delete
        name={name}
        effect={t("Its messages are deleted too.")}
        run={() => api.DELETE(`/${kind}/{name}`, { params })}
      />
    </>
  );
}

/** A figure that is unknown, not zero, while the leader does not answer. */
const figure = (title: string, text: (stats: Schemas["StreamState"]) => string): Column<Stream> => [
  title,
  ({ stats }) => (stats ? text(stats) : <span className="muted">{t("Unknown")}</span>),
  "number",
];

export function Streams() {
  const [tab, tabs] = useTabs({ streams: t("Streams"), queues: t("Queues") });
  const isQueue = tab === "queues";
  const kind = isQueue ? "queue" : "stream";
  const { byCursor, pager } = usePaging(kind);
  const list = useGet(`/${kind}s`, { query: byCursor }, { every: LIVE });
  const label = isQueue ? t("Add queue") : t("Add stream");
  const add = () =>
    openForm<Stream>(label, { fields: fields(kind, false), submit: (body) => api.POST(`/${kind}s`, { body }) });
  return (
    <Page
      title={t("Streams and queues")}
      about={
        isQueue
          ? t("Each stored message goes to one subscriber of $queue/NAME.")
          : t("Every subscriber of $stream/NAME@earliest can replay the stored messages.")
      }
      actions={<Add label={label} onClick={add} />}
    >
      {tabs}
      <Card flush>
        <QueryTable<Stream>
          query={list}
          empty={t("Nothing is set up yet.")}
          columns={[
            [
              t("Name"),
              (row) => (
                <>
                  <b>{row.name}</b> {!row.stats && <Status tone="bad">{t("Unreachable")}</Status>}
                </>
              ),
            ],
            [t("Topic filter"), (row) => <Mono>{row.topic_filter}</Mono>],
            figure(t("Depth"), (it) => count(it.messages)),
            figure(t("Size"), (it) => bytes(it.bytes)),
            figure(t("Oldest age"), (it) => duration(it.oldest_age_ms)),
            figure(isQueue ? t("Consumers") : t("Readers"), (it) => count(it.readers)),
            figure(t("Lag"), (it) => count(it.lag)),
            ...(isQueue
              ? [
                  figure(t("Redeliveries"), (it) => count(it.redeliveries)),
                  figure(t("Dead letters"), (it) => count(it.stored_dead_letters ?? undefined)),
                ]
              : []),
            figure(t("Dropped"), (it) => count(it.dropped)),
          ]}
          controls={(row) => <Controls kind={kind} stream={row} />}
        />
        {pager(list)}
      </Card>
    </Page>
  );
}
