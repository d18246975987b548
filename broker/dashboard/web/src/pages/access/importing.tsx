/** The dialog of an import. The broker decodes and parses the file, as it does for the command line. */
import { Progress } from "@mantine/core";
import { useEffect, useRef, useState, type ReactNode } from "react";
import { messageOf, sendFile } from "../../api/client";
import { refresh } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { Form } from "../../forms/Form";
import { brokerText, loadBrokerTexts, t } from "../../locale/translate";
import { count } from "../../ui/format";
import { Banner, Tags } from "../../ui/layout";
import { approve, closeDialog, notify, openDialog } from "../../ui/overlays";

const NAMED_MAX = 20;

/** What a file would change, and the requests that import it, each with its number of entries. */
interface Preview {
  summary: ReactNode;
  warnings: string[];
  batches: { size: number; send: () => Promise<unknown> }[];
}

/** Posts the chosen file with its encoding. */
export type PostFile = <T>(path: string, query?: Record<string, string>, type?: string) => Promise<T>;

interface Props {
  help: string;
  preview: (post: PostFile, switches: Record<string, boolean>, file: Blob) => Promise<Preview>;
  switches: Field[];
}

export function Names({ title, names }: { title: string; names: string[] }) {
  return (
    <div>
      <p>
        <b>{title}</b>
      </p>
      <Tags items={names.length > NAMED_MAX ? [...names.slice(0, NAMED_MAX), "…"] : names} />
    </div>
  );
}

const progressText = (done: number, total: number) =>
  t("Imported {done} of {total}.", { done: count(done), total: count(total) });

function Import({ help, preview, switches }: Props) {
  const [progress, setProgress] = useState<{ done: number; total: number }>();
  const isOpen = useRef(true);
  useEffect(() => {
    isOpen.current = true;
    return () => void (isOpen.current = false);
  }, []);

  /** Closing the dialog stops the import after the current batch. */
  async function sendAll(batches: Preview["batches"]) {
    const total = batches.reduce((sum, { size }) => sum + size, 0);
    let done = 0;
    try {
      for (const { size, send } of batches) {
        if (!isOpen.current) throw new Error(t("The import was stopped."));
        setProgress({ done, total });
        await send();
        done += size;
      }
      if (isOpen.current) closeDialog();
      notify(progressText(done, total));
    } catch (error) {
      const message = `${progressText(done, total)} ${messageOf(error)}`;
      if (isOpen.current) throw new Error(message, { cause: error });
      notify(message, true);
    } finally {
      setProgress(undefined);
      void refresh();
    }
  }

  async function submit({ file, encoding = "utf-8", ...chosen }: { file: Blob; encoding?: string }) {
    const bytes = await file.arrayBuffer().catch(() => {
      throw new Error(t("The file has changed or cannot be read. Choose it again."));
    });
    const content = new Blob([bytes]);
    const post: PostFile = (path, query, type = "application/octet-stream") =>
      sendFile(`${path}?${new URLSearchParams({ ...query, encoding })}`, content, type);
    const [{ summary, warnings, batches }] = await Promise.all([preview(post, chosen, content), loadBrokerTexts()]);
    if (!isOpen.current) return;
    await approve(
      t("Import"),
      <>
        {summary}
        {warnings.length > 0 && (
          <Banner tone="warn">{warnings.map((text) => `• ${brokerText(text)}`).join("\n")}</Banner>
        )}
      </>,
    );
    await sendAll(batches);
  }

  return (
    <>
      <Form
        single
        verb={t("Preview")}
        fields={[
          { name: "file", label: t("File"), kind: "file", required: true, help },
          {
            name: "encoding",
            label: t("File encoding"),
            placeholder: "utf-8",
            help: t("For example gbk, in which Excel saves CSV on Chinese Windows, or windows-1252."),
          },
          ...switches,
        ]}
        submit={submit}
        cancel={closeDialog}
      />
      {progress && (
        <div role="status" className="stack">
          <Progress aria-label={t("Import")} value={(100 * progress.done) / (progress.total || 1)} />
          {progressText(progress.done, progress.total)}
        </div>
      )}
    </>
  );
}

export const openImport = (help: string, preview: Props["preview"], switches: Field[] = []) =>
  openDialog(t("Import"), <Import help={help} preview={preview} switches={switches} />, 460);
