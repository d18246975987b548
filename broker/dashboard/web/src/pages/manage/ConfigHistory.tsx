import { Undo2 } from "lucide-react";
import { api } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { IconCommand } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { time } from "../../ui/format";
import { Banner, Card, Mono, Page } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

/** The keys that a rollback leaves as they are. */
const ACCOUNTS = /^(api\.key_file|api\.keys|dashboard\.users)(\.|$)/;

export function ConfigHistory() {
  const [node] = useParam("node");
  const params = { query: { node: node || undefined } };
  const history = useGet("/config/history", params, { every: SLOW });
  const cluster = useGet("/cluster").data;

  async function rollBack(version: number) {
    const { data: preview } = await api.POST("/config/rollback", { params, body: { version, dry_run: true } });
    const { data: revisions = [] } = await history.refetch();
    const keys = new Set(revisions.filter((it) => it.version > version).flatMap((it) => it.keys));
    await approve(
      t("Roll back"),
      <>
        {t("Return these settings to version {version}?", { version })}
        <Mono>{[...keys].filter((key) => !ACCOUNTS.test(key)).join(", ")}</Mono>
        <div className="banner muted">{preview?.message}</div>
        <Banner tone="warn">
          {t(
            "Administrators and API keys are not rolled back. A stream, queue or action that is removed loses its messages.",
          )}
        </Banner>
      </>,
    );
    await api.POST("/config/rollback", { params, body: { version } });
  }

  return (
    <Page
      title={t("Configuration history")}
      about={t("Changes made at run time. A rollback is a new version.")}
      actions={cluster?.name && <Filter name="node" label={t("All nodes")} options={cluster.nodes} />}
    >
      <Card flush>
        <QueryTable
          query={history}
          empty={t("No data yet.")}
          columns={[
            [t("Version"), (row) => row.version],
            [t("Time"), (row) => time(row.at)],
            [t("Changed by"), (row) => row.by],
            [
              t("Settings"),
              (row) => (
                <>
                  {row.restores != null && <div>{t("Rollback to version {version}", { version: row.restores })}</div>}
                  <Mono>{row.keys.join(", ")}</Mono>
                </>
              ),
              "wrap",
            ],
          ]}
          controls={({ version }) => (
            <IconCommand
              label={t("Undo this and all later changes")}
              icon={<Undo2 />}
              onClick={() => perform(() => rollBack(version - 1), t("Done"))}
            />
          )}
        />
      </Card>
    </Page>
  );
}
