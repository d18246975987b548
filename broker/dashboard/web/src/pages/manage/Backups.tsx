import { ArchiveRestore, Download } from "lucide-react";
import { api, download, type Schemas, url } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Delete, IconCommand } from "../../ui/controls";
import { bytes, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { approve, notify, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { UploadBackup } from "./UploadBackup";

/** What a restore returns and what not, as titles with their items. */
function effects(plan: Schemas["ImportReport"]): [string, string[]][] {
  const tables = [
    [t("MQTT users"), plan.users],
    [t("Lists of ACL rules"), plan.acl_rules],
    [t("Bans"), plan.bans],
  ] as const;
  const counts = (outcome: keyof Schemas["RestoredEntries"]) =>
    tables.flatMap(([name, table]) => (table[outcome] > 0 ? [`${name} (${table[outcome]})`] : []));
  const kept = plan.settings_kept.filter((key) => !plan.settings_still_deleted.includes(key));
  return [
    [t("Restored"), [...plan.settings_restored, ...counts("restored")]],
    [t("Settings removed"), plan.settings_removed],
    [t("Stays deleted"), [...plan.settings_still_deleted, ...counts("still_deleted")]],
    [t("Stays as it is now"), [...kept, ...counts("kept")]],
    [t("Settings of one node, left out"), plan.settings_left_out],
    [t("No setting of the archive returns"), plan.settings_error ? [plan.settings_error] : []],
    [t("Sessions of removed devices, left out"), plan.sessions_left_out > 0 ? [`${plan.sessions_left_out}`] : []],
    [t("Tenants whose plan or state changes"), plan.tenants_changed],
    [t("On hold until the copy is confirmed"), plan.unconfirmed_copy ? plan.outside_systems : []],
  ];
}

function restore(filename: string) {
  openForm<Schemas["ChosenArchive"]>(t("Restore"), {
    single: true,
    verb: t("Preview"),
    initial: { filename, reason: "mistake", include_access: false },
    fields: ({ reason }) => [
      {
        name: "reason",
        label: t("What has happened?"),
        required: true,
        options: [
          { value: "mistake", label: t("A mistake: something was deleted or changed") },
          { value: "lost_disk", label: t("A lost disk: this broker has lost its data") },
          { value: "drill", label: t("A drill: this broker tests a backup") },
          { value: "lost_site", label: t("A lost site: this standby takes over") },
        ],
      },
      {
        name: "include_access",
        kind: "switch",
        label: t("Also undo changes of access control"),
        help: t("Deleted accounts, MQTT users, ACL rules and listeners return, and old passwords work again."),
        fixed: reason !== "mistake",
      },
    ],
    submit: async (chosen) => {
      const body = { ...chosen, include_access: chosen.reason === "mistake" && chosen.include_access };
      const { data: plan } = await api.POST("/data/import", { body: { ...body, dry_run: true } });
      if (!plan) return;
      await approve(
        t("Restart and restore"),
        <>
          {t(
            "This node restarts, and merges {name} into its data. Its sessions with their queues and its retained messages replace those of the same name.",
            { name: filename },
          )}
          {effects(plan)
            .filter(([, items]) => items.length > 0)
            .map(([title, items]) => (
              <div key={title}>
                <b>{title}:</b> {items.join(", ")}
              </div>
            ))}
          <div>
            {t(
              "Streams and queues keep their messages. If restored settings remove one or lower its limits, an alarm is raised, and the messages are deleted after 24 hours.",
            )}
          </div>
        </>,
      );
      await api.POST("/data/import", { body });
    },
    after: () => notify(t("The node restarts, and restores the archive.")),
  });
}

export function Backups() {
  const { byNumber, pager } = usePaging();
  const files = useGet("/data/files", { query: byNumber }, { every: SLOW });
  return (
    <Page
      title={t("Backups")}
      about={t("Archives of what this node has stored. A restore restarts the node.")}
      actions={
        <>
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
              <IconCommand label={t("Restore")} icon={<ArchiveRestore />} onClick={() => restore(filename)} />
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
