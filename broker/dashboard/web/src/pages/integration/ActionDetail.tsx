/** One action: why its messages fail, and its dead-letter queue. */
import { useQuery } from "@tanstack/react-query";
import { Eye } from "lucide-react";
import { useState } from "react";
import { Link } from "react-router";
import { download, send, url, type Schemas } from "../../api/client";
import { actionState, connectionState } from "../../api/health";
import { readLines } from "../../api/lines";
import { LIVE, useDocument, useGet } from "../../api/queries";
import { useCounts, type Resource } from "../../api/rules";
import { editResource } from "../../forms/resources";
import { t } from "../../locale/translate";
import { Command, confirm, IconCommand } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { bytes, count, pretty, time } from "../../ui/format";
import { Card, CodeBlock, Facts, Figures, Health, Page } from "../../ui/layout";
import { approve, notify, openDialog, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";

type Letter = Schemas["DeadLetter"];

/** Only the download has the content. It is read up to the wanted message. */
async function readOutput(path: string, { node, id }: Letter, signal: AbortSignal) {
  const found = new AbortController();
  let output: string | undefined;
  await readLines<Letter & { output: unknown }>(
    path + url`/download?node=${node}`,
    AbortSignal.any([signal, found.signal]),
    (letters) => {
      const letter = letters.find((letter) => letter.id === id);
      if (!letter) return;
      output = pretty(letter.output);
      found.abort();
    },
  ).catch((error: unknown) => {
    if (!found.signal.aborted) throw error;
  });
  if (output === undefined) throw new Error(t("This message is no longer in the queue."));
  return output;
}

function Content({ path, letter }: { path: string; letter: Letter }) {
  const output = useQuery({ queryKey: [path, letter], queryFn: ({ signal }) => readOutput(path, letter, signal) });
  return (
    <>
      <Facts
        items={[
          [t("Reason"), letter.reason],
          [t("Published at"), time(letter.created_at)],
        ]}
      />
      <Loaded query={output}>{(text) => <CodeBlock>{text}</CodeBlock>}</Loaded>
    </>
  );
}

function DeadLetters({ id, total }: { id: string; total?: number }) {
  const path = url`/actions/${id}/dead_letters`;
  // The cursor of a later page means nothing after a replay or a purge.
  const [changes, setChanges] = useState(0);
  const { byCursor, pager } = usePaging(changes);
  const letters = useGet("/actions/{id}/dead_letters", { path: { id }, query: byCursor }, { every: LIVE });
  const disabled = !total;
  async function replay() {
    await approve(
      t("Replay"),
      t("Send the dead letters ({n}) to the target again? Correct the cause first.", { n: count(total) }),
    );
    const result = await send<Schemas["DeadLetterChange"]>("POST", `${path}/replay`);
    notify(t("Replayed: {n}. Remaining: {remaining}.", { n: count(result.count), remaining: count(result.remaining) }));
    setChanges(changes + 1);
  }
  const purge = () =>
    confirm(t("Purge"), t("Delete all dead letters ({n})? This cannot be undone.", { n: count(total) }), () =>
      send("DELETE", path).then(() => setChanges(changes + 1)),
    );
  return (
    <Card
      flush
      title={t("Dead letters")}
      actions={
        <>
          <Command
            label={t("Download")}
            disabled={disabled}
            onClick={() => perform(() => download(`${path}/download`, "dead-letters.jsonl"))}
          />
          <Command label={t("Purge")} disabled={disabled} onClick={purge} />
          <Command primary label={t("Replay")} disabled={disabled} onClick={() => perform(replay)} />
        </>
      }
    >
      <QueryTable
        query={letters}
        empty={t("No dead letters.")}
        columns={[
          [t("Time"), (row) => time(row.rejected_at)],
          [t("Reason"), (row) => row.reason, "wrap"],
          [t("Rule"), ({ rule }) => rule && <Link to={url`/rules/editor?id=${rule}`}>{rule}</Link>],
          [t("Node"), (row) => row.node],
          [t("Size"), (row) => bytes(row.bytes), "number"],
        ]}
        controls={(row) => (
          <IconCommand
            label={t("View")}
            icon={<Eye />}
            onClick={() => openDialog(t("Message"), <Content path={path} letter={row} />)}
          />
        )}
      />
      {pager(letters)}
    </Card>
  );
}

export function ActionDetail() {
  const [id] = useParam("id");
  const query = useDocument<Resource>(url`/actions/${id}`, { every: LIVE });
  const counts = useCounts("actions", [id])?.get(id);
  const total = counts?.total ?? {};
  const { data } = query;
  const reset = () =>
    confirm(t("Reset"), t("Reset the counters of {name}?", { name: id }), () =>
      send("PUT", url`/actions/${id}/metrics/reset`),
    );
  return (
    <Page
      title={id}
      about={t("Action")}
      actions={
        data && (
          <>
            <Command label={t("Reset counters")} onClick={reset} />
            <Command label={t("Edit")} onClick={() => perform(() => editResource("action", data))} />
          </>
        )
      }
    >
      <Loaded query={query}>
        {(action) => (
          <>
            <Figures
              items={[
                [t("Sent"), count(total.success), `${count(counts?.rate.success)}/s`],
                [t("Queued"), count(total.queuing), bytes(total.queuing_bytes)],
                [t("Failed"), count(total.failed), `${count(counts?.rate.failed)}/s`],
                [t("Dropped"), count(total.dropped), `${count(counts?.rate.dropped)}/s`],
                [t("Dead letters"), count(total.dead_letters), bytes(total["dead_letters.bytes"])],
              ]}
            />
            <Card>
              <Facts
                items={[
                  [
                    t("Status"),
                    <Health status={actionState(action, counts).status} reason={connectionState(action).reason} />,
                  ],
                  [t("Last failure"), action.last_failure],
                  [t("Dropped at a full buffer"), count(total["dropped.queue_full"])],
                  [t("Dropped as expired"), count(total["dropped.expired"])],
                  [t("Taken by fallback actions"), count(total["fallback.success"])],
                  [t("Dropped dead letters"), count(total["dead_letters.dropped"])],
                ]}
              />
            </Card>
            <DeadLetters key={id} id={id} total={total.dead_letters} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
