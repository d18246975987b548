/** The dead-letter queue of an action or a rule. */
import { useQuery } from "@tanstack/react-query";
import { Eye } from "lucide-react";
import { useState } from "react";
import { Link } from "react-router";
import { download, send, url, type Schemas } from "../../api/client";
import { readLines } from "../../api/lines";
import { LIVE, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Command, confirm, IconCommand } from "../../ui/controls";
import { bytes, count, pretty, time } from "../../ui/format";
import { Card, CodeBlock, Facts } from "../../ui/layout";
import { approve, notify, openDialog, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";

type Letter = Schemas["DeadLetter"];

/** Only the download has the content. It is read up to the wanted message. */
async function readOutput(path: string, { node, id }: Letter, signal: AbortSignal) {
  const found = new AbortController();
  let output: string | undefined;
  await readLines<Letter & { input?: unknown; output?: unknown }>(
    path + url`/download?node=${node}`,
    AbortSignal.any([signal, found.signal]),
    (letters) => {
      const letter = letters.find((letter) => letter.id === id);
      if (!letter) return;
      output = pretty(letter.input ?? letter.output);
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

export function DeadLetters({ owner, id, total }: { owner: "actions" | "rules"; id: string; total?: number }) {
  const path = url`/${owner}/${id}/dead_letters`;
  // The cursor of a later page means nothing after a replay or a purge.
  const [changes, setChanges] = useState(0);
  const { byCursor, pager } = usePaging(changes);
  const letters = useGet(`/${owner}/{id}/dead_letters`, { path: { id }, query: byCursor }, { every: LIVE });
  const disabled = !total;
  async function replay() {
    await approve(
      t("Replay"),
      owner === "rules"
        ? t("Run the rule on its dead letters ({n})? Save the corrected rule first.", { n: count(total) })
        : t("Send the dead letters ({n}) to the target again? Correct the cause first.", { n: count(total) }),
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
