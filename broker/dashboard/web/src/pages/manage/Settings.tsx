import { RotateCcw } from "lucide-react";
import { Link } from "react-router";
import { api, send, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { certificatesIn } from "../../forms/certificate";
import { openForm } from "../../forms/Form";
import { Certificates } from "../../forms/PemInput";
import { t } from "../../locale/translate";
import { Command, confirm, Edit, IconCommand } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { plain, time } from "../../ui/format";
import { Banner, Card, CodeBlock, Mono, Page, Status, Tags } from "../../ui/layout";
import { openDialog, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { usePendingKeys } from "./pending";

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
  const isPem = /(cert|key)file$/.test(key);
  const kind = isPem ? "pem" : typeof value === "boolean" ? "switch" : typeof value === "object" ? "json" : "text";
  openForm(key, {
    single: true,
    initial: { value },
    fields: [{ name: "value", label: kind === "switch" ? t("Enabled") : t("Value"), kind }],
    submit: (request) => change(key, request.value ?? ""),
    after: (report) => showReport(report as Schemas["ConfigReport"]),
  });
}

/** Goes back to the effective value, which may itself be an earlier change. */
function discard({ key, value, origin }: Schemas["ConfigValue"]) {
  confirm(t("Discard"), t("Discard the change to {name}?", { name: key }), () =>
    change(key, origin.kind === "change" ? value : null),
  );
}

export function Settings() {
  const settings = useGet("/configs");
  const { data: pending = [], error, isLoading } = usePendingKeys(settings.data);
  const [search] = useParam("search");
  const [section] = useParam("section");
  const [origin] = useParam("origin");
  const sections = [...new Set(settings.data?.map(({ key }) => sectionOf(key)))];
  const matches = (row: Schemas["ConfigValue"]) =>
    row.key.includes(search) &&
    (!section || sectionOf(row.key) === section) &&
    (!origin || pending.includes(row.key) || (origin === "set" && row.origin.kind !== "default"));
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
      {pending.length > 0 && (
        <Banner tone="warn">
          <Link to="/settings?origin=pending">
            {t("Changes that wait for a restart: {keys}", { keys: pending.join(", ") })}
          </Link>
        </Banner>
      )}
      {error && (
        <Banner tone="warn">
          {t("It is not known whether changes wait for a restart: {reason}", { reason: error.message })}
        </Banner>
      )}
      <div className="filters">
        <Filter name="search" label={t("Search")} />
        <Filter name="section" label={t("All sections")} options={sections} />
        <Filter
          name="origin"
          label={t("Any origin")}
          options={[
            { value: "set", label: t("Not the default") },
            ...(canWrite() ? [{ value: "pending", label: t("Restart pending") }] : []),
          ]}
        />
      </div>
      <Card flush>
        <Loaded query={settings}>
          {(all) => (
            <Table
              rows={all.filter(matches)}
              empty={isLoading ? t("Loading") : t("Nothing matches.")}
              columns={[
                [t("Key"), (row) => <Mono>{row.key}</Mono>, "wrap"],
                [
                  t("Value"),
                  (row) => (
                    <>
                      {certificatesIn(plain(row.value)).length > 0 ? (
                        <Certificates pem={plain(row.value)} />
                      ) : (
                        <Mono>{plain(row.value)}</Mono>
                      )}
                      {pending.includes(row.key) && (
                        <div>
                          <Status tone="warn">{t("Restart pending")}</Status>
                        </div>
                      )}
                    </>
                  ),
                  "wrap",
                ],
                [t("Origin"), (row) => <Origin origin={row.origin} />, "wrap"],
              ]}
              controls={(row) => (
                <>
                  {pending.includes(row.key) && !(row.origin.kind === "change" && plain(row.value).includes("***")) && (
                    <Command label={t("Discard")} onClick={() => discard(row)} />
                  )}
                  {row.origin.kind === "change" && (
                    <IconCommand
                      label={t("Reset")}
                      icon={<RotateCcw />}
                      onClick={() =>
                        confirm(
                          t("Reset"),
                          t("Reset {name} to the value in the file, or else to its default?", { name: row.key }),
                          () => change(row.key, null),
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
