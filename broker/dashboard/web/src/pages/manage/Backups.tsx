import { ArchiveRestore, Download } from "lucide-react";
import { api, download, type Schemas, url } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, confirm, Delete, IconCommand } from "../../ui/controls";
import { bytes, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { UploadBackup } from "./UploadBackup";

async function restore(filename: string) {
  const { data: plan } = await api.POST("/data/import", { body: { filename, dry_run: true } });
  if (!plan) return;
  const lists = [
    [t("Settings restored"), plan.settings_restored],
    [t("Settings kept"), plan.settings_kept],
    [t("On hold until the copy is confirmed"), plan.unconfirmed_copy ? plan.outside_systems : []],
  ] as const;
  openForm(t("Restore"), {
    single: true,
    verb: t("Restore"),
    intro: [
      t(
        "The next start merges {name} into this node's data. Its sessions with their queues, retained messages and settings replace those of the same name, except for access control. Everything else stays.",
        { name: filename },
      ),
      ...lists.flatMap(([title, names]) => (names.length > 0 ? [`${title}: ${names.join(", ")}.`] : [])),
    ].join(" "),
    initial: { discard_newer: false },
    fields: [
      {
        name: "discard_newer",
        kind: "switch",
        label: t("Restore even over newer data"),
        help: t("Otherwise, the restore is put on hold as soon as this node stores a new message or change."),
      },
    ],
    submit: (values) => api.POST("/data/import", { body: { filename, discard_newer: values.discard_newer === true } }),
  });
}

const confirmRestore = ({ filename, replace, include_access }: Schemas["PendingRestore"]) =>
  confirm(
    t("Restore"),
    t("Restore {name} at the next start? Messages and changes acknowledged until then may be lost.", {
      name: filename,
    }),
    () => api.POST("/data/import", { body: { filename, replace, include_access, discard_newer: true } }),
  );

export function Backups() {
  const { byNumber, pager } = usePaging();
  const files = useGet("/data/files", { query: byNumber }, { every: SLOW });
  const pending = files.data?.pending_restore;
  return (
    <Page
      title={t("Backups")}
      about={t("Archives of what this node has stored. A restore takes effect at the next start.")}
      actions={
        <>
          {pending && !pending.discard_newer && (
            <Command label={t("Confirm restore")} onClick={() => confirmRestore(pending)} />
          )}
          {pending && (
            <Command label={t("Cancel restore")} onClick={() => perform(() => api.DELETE("/data/import"), t("Done"))} />
          )}
          <UploadBackup />
          <Add label={t("Create backup")} onClick={() => perform(() => api.POST("/data/export"), t("Done"))} />
        </>
      }
    >
      <Card flush>
        <QueryTable
          query={files}
          empty={t("No backups.")}
          columns={[
            [t("File"), (row) => <Mono>{row.filename}</Mono>],
            [t("Time"), (row) => time(row.created_at)],
            [t("Size"), (row) => bytes(row.size), "number"],
          ]}
          controls={({ filename }) => (
            <>
              <IconCommand
                label={t("Download")}
                icon={<Download />}
                onClick={() => perform(() => download(url`/data/files/${filename}`, filename))}
              />
              <IconCommand
                label={t("Restore")}
                icon={<ArchiveRestore />}
                onClick={() => perform(() => restore(filename))}
              />
              <Delete
                name={filename}
                run={() => api.DELETE("/data/files/{filename}", { params: { path: { filename } } })}
              />
            </>
          )}
        />
        {pager(files)}
      </Card>
    </Page>
  );
}
