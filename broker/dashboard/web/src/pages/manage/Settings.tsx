import { useQuery } from "@tanstack/react-query";
import { Download, RotateCcw } from "lucide-react";
import { useMemo } from "react";
import { Link } from "react-router";
import { api, ifMatch, readUnchanged, saveFile, send, type Json, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { language, t } from "../../locale/translate";
import { CertificateList, useCertificates } from "../../ui/CertificateList";
import { Command, confirm, Edit, IconCommand } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { plain, time } from "../../ui/format";
import { Banner, Card, CodeBlock, Details, Mono, Page, Status, Tags } from "../../ui/layout";
import { closeDialog, openDialog, perform } from "../../ui/overlays";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { Empty, Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { approveChange } from "../access/impact";
import { applyFile } from "./applyFile";
import { declarations, isInList, listFields, plainDescription } from "./keys";
import { SectionIndex, sectionOf, sectionTitle } from "./sections";

const ACCESS_KEY =
  /(^|\.)(authentication|authorization\.(sources|no_match|deny_action)|allow_anonymous|enable_authn|banned\.file)\b/;

function rowsOf(values: Value[] = [], pending: Schemas["PendingValue"][] = []) {
  const byKey = new Map<string, Row>(values.map((current) => [current.key, { key: current.key, current }]));
  for (const waiting of pending) byKey.set(waiting.key, { key: waiting.key, current: waiting.current, waiting });
  return [...byKey.values()];
}

const readPending = () => send<Schemas["PendingValue"][]>("GET", "/config/pending");
const readRows = async () => rowsOf(await send<Value[]>("GET", "/configs"), await readPending());

/** The value that was set last. It may wait for a restart. */
const latest = (row?: Row) => row?.waiting?.pending ?? row?.current;

/** Reads the configuration for its tag. Throws if the value of `shown` has changed since. */
function readBasis(shown: Row, draft?: object) {
  const valueIn = async (all: Value[]) =>
    latest(rowsOf(all, await readPending()).find(({ key }) => key === shown.key))?.value;
  return readUnchanged("/configs", latest(shown)?.value, valueIn, draft);
}

async function change(key: string, value: unknown, shown?: Row, draft?: object) {
  if (ACCESS_KEY.test(key)) await approveChange({ values: { [key]: value } });
  const basis = shown && (await readBasis(shown, draft));
  return send<Schemas["ConfigReport"]>("PUT", "/configs", { [key]: value }, ifMatch(basis));
}

function Origin({ origin }: { origin: Schemas["ConfigOrigin"] }) {
  switch (origin.kind) {
    case "file":
      return (
        <>
          <Tags items={[t("File")]} />
          {origin.path}
          {origin.line != null && `:${origin.line}`}
        </>
      );
    case "environment":
      return (
        <>
          <Tags items={[t("Environment")]} />
          {origin.variable}
        </>
      );
    case "change":
      return (
        <>
          <Tags items={["API"]} />
          {origin.by}, {time(origin.at)}
        </>
      );
    default:
      return <span className="muted">{t("Default")}</span>;
  }
}

/** The report says which changes are in force and which need a restart. */
const showReport = (report?: Schemas["ConfigReport"]) =>
  openDialog(t("Result"), <CodeBlock>{report?.message ?? ""}</CodeBlock>);

type Declaration = Partial<Schemas["ConfigKey"]> & { key: string };
type Value = Schemas["ConfigValue"];
type Row = { key: string; current?: Value | null; waiting?: Schemas["PendingValue"]; declared?: Declaration };

async function loadDeclarations() {
  const keys = await send<Schemas["ConfigKey"][]>("GET", "/config/schema");
  const catalogue: Record<string, string> =
    language() === "zh" ? (await import("../../locale/zh-settings.json")).default : {};
  const translate = (text: string) => catalogue[text] ?? text;
  return declarations<Declaration>([
    ...keys.map((key) => ({
      ...key,
      description: translate(plainDescription(key.description)),
      restart_reason: key.restart_reason && translate(key.restart_reason),
    })),
    ...listFields(keys)
      .reverse()
      .map(({ key, fields }) => ({
        key,
        description: t("A list. Its items have these fields: {fields}.", { fields }),
      })),
  ]);
}

/** Goes back to a value, which may itself be an earlier change. */
const restore = (shown: Row, old?: Value | null) =>
  change(shown.key, old?.origin.kind === "change" ? old.value : null, shown);
/** The page does not know a masked secret. */
const canRestore = (old?: Value | null) => old?.origin.kind !== "change" || !plain(old.value).includes("***");

function valueField({ key, declared }: Row, value: unknown): Field {
  const field = { name: "value", label: t("Value") };
  if (/(cert|key)file$/.test(key) && !key.endsWith("ticket_keyfile")) return { ...field, kind: "pem" };
  const isEnum = declared?.type === "enum";
  const help =
    declared &&
    [
      declared.default && t("Default: {value}", { value: declared.default }),
      declared.range && t("Range: {range}", { range: declared.range.replace(" to ", " – ") }),
      !isEnum && declared.values?.length && t("Also accepts: {words}", { words: declared.values.join(", ") }),
      declared.needs_restart && t("Needs a restart"),
      declared.restart_reason,
    ]
      .filter(Boolean)
      .join(" · ");
  if (isEnum) return { ...field, help, options: declared.values };
  if (typeof value === "boolean") return { ...field, help, label: t("Enabled"), kind: "switch" };
  return { ...field, help, kind: typeof value === "object" ? "json" : String(value).includes("\n") ? "code" : "text" };
}

function edit(row: Row) {
  const { key, declared } = row;
  const old = latest(row);
  const readRow = async () => (await readRows().catch(() => [])).find((it) => it.key === key);
  let saved = row;
  let replaced = old;
  async function submit({ value = "" }: Json, draft: object) {
    // After a conflict, this is someone else's value.
    replaced = latest(await readRow()) ?? old;
    const report = await change(key, value, row, draft);
    // Undo takes back this value, and not a later one of someone else.
    saved = (await readRow()) ?? { key };
    return report;
  }
  const undo = () => perform(() => restore(saved, replaced).then(closeDialog), t("Done"));
  openForm(key, {
    single: true,
    intro: declared?.description,
    initial: { value: old?.value },
    fields: [valueField(row, old?.value)],
    submit,
    after: (report) =>
      openDialog(
        t("Saved"),
        <>
          {declared?.needs_restart && <Banner tone="warn">{t("This setting takes effect at the next start.")}</Banner>}
          <Details>{(report as Schemas["ConfigReport"]).message}</Details>
          <div className="row end">
            {canRestore(replaced) && <Command label={t("Undo")} onClick={undo} />}
            <Command primary label={t("Done")} onClick={closeDialog} />
          </div>
        </>,
        460,
      ),
  });
}

const valueText = (value?: Value | null) => value && plain(value.value).replace(/-----BEGIN .*/s, "PEM");

function Values({ row: { key, current, waiting } }: { row: Row }) {
  const found = useCertificates().data?.data.find((row) => row.key === key);
  return (
    <>
      <Mono>{valueText(current)}</Mono>
      {found && <CertificateList certificates={found.certificates} count={found.count} error={found.error} />}
      {waiting && (
        <div>
          <Status tone="warn">{t("After a restart:")}</Status> <Mono>{valueText(waiting.pending)}</Mono>
        </div>
      )}
    </>
  );
}

function controls(row: Row) {
  const { key, current, waiting } = row;
  if (isInList(key)) return null;
  // Only editing the file takes back a change of the file.
  const isDiscardable =
    waiting && [current, waiting.pending].some((value) => value?.origin.kind === "change") && canRestore(current);
  const discard = () =>
    confirm(t("Discard"), t("Discard the change to {name}?", { name: key }), () => restore(row, current));
  const reset = () =>
    confirm(t("Reset"), t("Reset {name} to the value in the file, or else to its default?", { name: key }), () =>
      change(key, null, row),
    );
  return (
    <>
      {isDiscardable && <Command label={t("Discard")} onClick={discard} />}
      {current?.origin.kind === "change" && <IconCommand label={t("Reset")} icon={<RotateCcw />} onClick={reset} />}
      <Edit onClick={() => edit(row)} />
    </>
  );
}

function Overrides() {
  const rows = useGet("/config/overrides").data;
  if (!rows?.length) return null;
  const drop = (name: string) =>
    perform(async () => {
      const changed = (await send<Value[]>("GET", "/configs"))
        .filter(({ key, origin }) => key.startsWith(`${name}.`) && origin.kind === "change")
        .map((value) => `${value.key.slice(name.length + 1)} = ${valueText(value)}`);
      const question = [t("Reset {name} to the value in the file, or else to its default?", { name })];
      if (changed.length > 0)
        question.push(t("This undoes all of these settings: {values}", { values: changed.join(", ") }));
      confirm(t("Reset"), question.join(" "), () => change(name, null));
    });
  return (
    <Card flush title={t("Values of the file that are overridden")}>
      <Table
        rows={rows}
        empty=""
        columns={[
          [t("Key"), ({ key }) => <Mono>{key}</Mono>, "wrap"],
          [t("File"), ({ file }) => file, "wrap"],
          [t("Overridden by"), ({ by, at }) => `${by}, ${time(at)}`],
        ]}
        controls={({ changed_key }) => <Command label={t("Use the file's value")} onClick={() => drop(changed_key)} />}
      />
    </Card>
  );
}

const isSet = ({ current }: Row) => current?.origin.kind !== "default";

function Section({ name, rows }: { name: string; rows: Row[] }) {
  if (rows.length === 0) return null;
  return (
    <Card flush title={sectionTitle(name)}>
      <Table
        rows={rows}
        empty=""
        columns={[
          [
            t("Key"),
            (row) => (
              <>
                <Mono>{row.key}</Mono>
                <div className="muted">{row.declared?.description}</div>
                {isInList(row.key) && (
                  <div className="muted">{t("Part of a list. Change the list on its own page, or apply a file.")}</div>
                )}
              </>
            ),
            "wrap",
          ],
          [t("Value"), (row) => <Values row={row} />, "wrap"],
          [t("Origin"), ({ current }) => current && <Origin origin={current.origin} />, "wrap"],
        ]}
        controls={controls}
      />
    </Card>
  );
}

async function exportConfig() {
  const { config, variables } = await send<{ config: string; variables: object }>("POST", "/config/export");
  saveFile("skein.conf", new Blob([config], { type: "application/octet-stream" }));
  const names = Object.keys(variables);
  openDialog(
    t("Export"),
    <>
      <Banner tone="warn">
        {t(
          "The file does not include devices, or the users, ACL rules and bans of the built-in database. A backup does.",
        )}{" "}
        <Link to="/backups" onClick={() => closeDialog()}>
          {t("Backups")}
        </Link>
      </Banner>
      {names.length > 0 && (
        <>
          {t("The file has environment variables in place of secrets. Set them before a broker loads it:")}
          <CodeBlock>{names.join("\n")}</CodeBlock>
          {t("To export their values too, run this on the broker's machine:")}
          <CodeBlock>skein config export --output exported.conf --secrets-file secrets.env</CodeBlock>
        </>
      )}
    </>,
  );
}

export function Settings() {
  const settings = useGet("/configs");
  const { data: pending, error, isLoading } = useGet("/config/pending");
  const schema = useQuery({ queryKey: ["declarations"], queryFn: loadDeclarations, staleTime: "static" });
  const declarationOf = schema.data;
  const rows = useMemo(
    () => rowsOf(settings.data, pending).map((row) => ({ ...row, declared: declarationOf?.(row.key) })),
    [settings.data, pending, declarationOf],
  );
  const [search] = useParam("search");
  const [section] = useParam("section");
  const [origin] = useParam("origin");
  const sections = [...new Set(rows.map(({ key }) => sectionOf(key)))];
  const matching = rows.filter(
    ({ key, current, waiting, declared }) =>
      `${key} ${declared?.description ?? ""}`.toLowerCase().includes(search.toLowerCase()) &&
      (!section || sectionOf(key) === section) &&
      (!origin || waiting || (origin === "set" && current?.origin.kind !== "default")),
  );
  const {
    byNumber: { page },
    pager,
  } = usePaging([search, section, origin]);
  return (
    <Page
      title={t("Settings")}
      about={t("The effective configuration, and where each value comes from.")}
      actions={
        <>
          <Command label={t("Export")} icon={<Download />} onClick={() => perform(exportConfig)} />
          <Command label={t("Apply a file")} onClick={() => applyFile(showReport)} />
          <Command
            label={t("Reload the file")}
            onClick={() => perform(async () => showReport((await api.PUT("/config/reload")).data))}
          />
        </>
      }
    >
      {pending && pending.length > 0 && (
        <Banner tone="warn">
          <Link to="/settings?origin=pending">
            {t("Changes that wait for a restart: {keys}", { keys: pending.map(({ key }) => key).join(", ") })}
          </Link>
        </Banner>
      )}
      {error && (
        <Banner tone="warn">
          {t("It is not known whether changes wait for a restart: {reason}", { reason: error.message })}
        </Banner>
      )}
      <Overrides />
      <div className="filters">
        <Filter name="search" label={t("Search")} />
        <Filter name="section" label={t("All sections")} options={sections} />
        <Filter
          name="origin"
          label={t("Any origin")}
          options={[
            { value: "set", label: t("Not the default") },
            { value: "pending", label: t("Restart pending") },
          ]}
        />
      </div>
      <Loaded<unknown> query={schema.data ? settings : schema}>
        {() => {
          if (!search && !section && !origin)
            return <SectionIndex sections={sections} changed={rows.filter(isSet).map(({ key }) => key)} />;
          if (matching.length === 0) return <Empty>{isLoading ? t("Loading") : t("Nothing matches.")}</Empty>;
          const shown = matching.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE);
          return (
            <>
              {sections.map((name) => (
                <Section key={name} name={name} rows={shown.filter(({ key }) => sectionOf(key) === name)} />
              ))}
              {pager({ data: { meta: { hasnext: matching.length > page * PAGE_SIZE } }, isPlaceholderData: false })}
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}
