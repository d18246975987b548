import { RotateCcw } from "lucide-react";
import { api, send, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command, confirm, Edit, IconCommand } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { plain, time } from "../../ui/format";
import { Card, CodeBlock, Mono, Page, Tags } from "../../ui/layout";
import { openDialog, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

const change = (key: string, value: unknown) => send<Schemas["ConfigReport"]>("PUT", "/configs", { [key]: value });
const sectionOf = (key: string) => key.split(/[.[]/)[0] ?? "";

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

function edit({ key, value }: Schemas["ConfigValue"]) {
  const kind = typeof value === "boolean" ? "switch" : typeof value === "object" ? "json" : "text";
  openForm(key, {
    single: true,
    initial: { value },
    fields: [{ name: "value", label: kind === "switch" ? t("Enabled") : t("Value"), kind }],
    submit: (request) => change(key, request.value ?? ""),
    after: (report) => showReport(report as Schemas["ConfigReport"]),
  });
}

export function Settings() {
  const settings = useGet("/configs");
  const [search] = useParam("search");
  const [section] = useParam("section");
  const [origin] = useParam("origin");
  const sections = [...new Set(settings.data?.map(({ key }) => sectionOf(key)))];
  const matches = (row: Schemas["ConfigValue"]) =>
    row.key.includes(search) &&
    (!section || sectionOf(row.key) === section) &&
    (!origin || row.origin.kind !== "default");
  return (
    <Page
      title={t("Settings")}
      about={t("The effective configuration, and where each value comes from.")}
      actions={
        <Command
          label={t("Reload the file")}
          onClick={() => perform(async () => showReport((await api.PUT("/config/reload")).data))}
        />
      }
    >
      <div className="filters">
        <Filter name="search" label={t("Search")} />
        <Filter name="section" label={t("All sections")} options={sections} />
        <Filter name="origin" label={t("Any origin")} options={[{ value: "set", label: t("Not the default") }]} />
      </div>
      <Card flush>
        <Loaded query={settings}>
          {(all) => (
            <Table
              rows={all.filter(matches)}
              empty={t("Nothing matches.")}
              columns={[
                [t("Key"), (row) => <Mono>{row.key}</Mono>, "wrap"],
                [t("Value"), (row) => <Mono>{plain(row.value)}</Mono>, "wrap"],
                [t("Origin"), (row) => <Origin origin={row.origin} />, "wrap"],
              ]}
              controls={(row) => (
                <>
                  {row.origin.kind === "change" && (
                    <IconCommand
                      label={t("Reset")}
                      icon={<RotateCcw />}
                      onClick={() =>
                        confirm(t("Reset"), t("Discard the change to {name}?", { name: row.key }), () =>
                          change(row.key, null),
                        )
                      }
                    />
                  )}
                  <Edit onClick={() => edit(row)} />
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
