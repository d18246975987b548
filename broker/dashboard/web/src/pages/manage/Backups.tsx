import { ArchiveRestore, Download } from "lucide-react";
import { api, download, url } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Add, Command, confirm, Delete, IconCommand } from "../../ui/controls";
import { bytes, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";

export function Backups() {
  const { byNumber, pager } = usePaging();
  const files = useGet("/data/files", { query: byNumber });
  return (
    <Page
      title={t("Backups")}
      about={t("Archives of what this node has stored. A restore takes effect at the next start.")}
      actions={
        <>
          <Command label={t("Cancel restore")} onClick={() => perform(() => api.DELETE("/data/import"), t("Done"))} />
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
                onClick={() =>
                  confirm(
                    t("Restore"),
                    t("Replace this node's data with {name} at its next start?", { name: filename }),
                    () => api.POST("/data/import", { body: { filename } }),
                  )
                }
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
