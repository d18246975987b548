import { Undo2 } from "lucide-react";
import { api, ifMatch, send, url, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { IconCommand } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { plain, time } from "../../ui/format";
import { Banner, Card, Mono, Page } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";
import { differences } from "../../api/differences";

/** The keys that a rollback leaves as they are. */
const ACCOUNTS = /^(api\.key_file|api\.keys|dashboard\.users)(\.|$)/;

/** The start of a preview's message, which would mislead above the button that applies the change. */
const DRY_RUN_PREFIX = /^dry run[^:]*:/;

/** Longer values are collapsed. */
const VALUE_LENGTH_MAX = 120;

function Value({ value }: { value: unknown }) {
  if (value == null) return <span className="muted">{t("Not set")}</span>;
  const text = plain(value) || '""';
  if (text.length <= VALUE_LENGTH_MAX) return <Mono>{text}</Mono>;
  return (
    <details className="mono">
      <summary>{text.slice(0, VALUE_LENGTH_MAX / 2)}…</summary>
      {text}
    </details>
  );
}

/** The broker knows only the present value of the file or the default, so that is never shown as a former one. */
function Change({ change }: { change: Schemas["ChangedValue"] }) {
  const { before_inherits, after_inherits } = change;
  const whole = { key: change.key, before: change.before ?? before_inherits, after: change.after ?? after_inherits };
  const parts = differences(whole);
  const side = (value: unknown, inherits: unknown) => (
    <>
      {inherits !== undefined && <span className="muted">{t("Inherited, now")} </span>}
      <Value value={value} />
    </>
  );
  return (parts.length > 0 ? parts : [whole]).map(({ key, before, after }) => (
    <div key={key}>
      <b className="mono">{key}</b>: {side(before, before_inherits)} → {side(after, after_inherits)}
    </div>
  ));
}

/** A key has no values if it is an account, or if only a secret has changed. */
export function Changes({
  revision: { keys, changes = [] },
}: {
  revision: Pick<Schemas["ConfigRevision"], "keys" | "changes">;
}) {
  const hasValues = (name: string) =>
    changes.some(({ key }) => `${key}.`.startsWith(`${name}.`) || key.startsWith(`${name}[`));
  return (
    <>
      {changes.map((change) => (
        <Change key={change.key} change={change} />
      ))}
      <b className="mono">{keys.filter((key) => !hasValues(key)).join(", ")}</b>
    </>
  );
}

export const Preview = ({ message = "" }: { message?: string }) => (
  <div className="banner muted" style={{ whiteSpace: "pre-line" }}>
    {message.replace(DRY_RUN_PREFIX, t("Expected result:"))}
  </div>
);

export function ConfigHistory() {
  const [node] = useParam("node");
  const params = { query: { node: node || undefined } };
  const history = useGet("/config/history", params, { every: SLOW });
  const cluster = useGet("/cluster").data;

  async function rollBack(version: number) {
    // The rollback does only what its preview has said.
    const headers = ifMatch(await send<object>("GET", node ? url`/configs?node=${node}` : "/configs"));
    const { data: preview } = await api.POST("/config/rollback", { params, body: { version, dry_run: true } });
    const { data: revisions = [] } = await history.refetch();
    const keys = new Set(revisions.filter((it) => it.version > version).flatMap((it) => it.keys));
    await approve(
      t("Roll back"),
      <>
        {t("Return these settings to version {version}?", { version })}
        <Mono>{[...keys].filter((key) => !ACCOUNTS.test(key)).join(", ")}</Mono>
        <Preview message={preview?.message} />
        <Banner tone="warn">
          {t(
            "Administrators and API keys are not rolled back. A stream, queue or action that is removed loses its messages.",
          )}
        </Banner>
      </>,
    );
    await api.POST("/config/rollback", { params, headers, body: { version } });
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
            [
              t("Settings"),
              (row) => (
                <>
                  {row.restores != null && <div>{t("Rollback to version {version}", { version: row.restores })}</div>}
                  <Changes revision={row} />
                </>
              ),
              "wrap",
            ],
            [t("Time"), (row) => time(row.at)],
            [t("Changed by"), (row) => row.by],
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
