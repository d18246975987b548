/** WebAssembly plugins, whose forms are drawn from their own schemas, and ExHook servers. */
import { Button, FileButton } from "@mantine/core";
import { ArrowDown, ArrowUp, Eye, SlidersHorizontal, Upload } from "lucide-react";
import { useRef } from "react";
import { ifMatch, readForUpdate, send, upload, url, type Json, type Schemas } from "../../api/client";
import { LIVE, useDocument, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { fieldsOf, type JsonSchema } from "../../forms/schema";
import { clientTls } from "../../forms/tls";
import { keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Command, Delete, Edit, IconCommand, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Card, CodeBlock, Facts, Health, Page, Tags } from "../../ui/layout";
import { openDialog, perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

type Plugin = Schemas["PluginView"];

interface Server extends Json {
  name: string;
  url: string;
  enable: boolean;
  hooks: { name: string }[];
  metrics: { succeed: number; failed: number };
  node_status: { status: string; reason?: string }[];
}

const pluginPath = ({ name }: Plugin) => url`/plugins/${name}`;
const serverPath = ({ name }: Server) => url`/exhooks/${name}`;
const failedAction = (): Field => ({
  name: "failed_action",
  label: t("When a call fails"),
  options: keywords("deny", "ignore"),
});

function hooksOf({ hooks, functions }: Plugin): string[] {
  const declared = Object.entries<unknown>(hooks).filter(([, it]) => (Array.isArray(it) ? it.length > 0 : it));
  return [...declared.map(([name]) => name), ...functions.map((name) => `${name}()`)];
}

async function configure(plugin: Plugin) {
  const path = pluginPath(plugin);
  const [schema, initial] = await Promise.all([
    send<JsonSchema>("GET", `${path}/schema`),
    send<Json>("GET", `${path}/config`),
  ]);
  const fields = fieldsOf(schema);
  openForm(plugin.name, {
    intro: fields.length === 0 && t("This plugin has no settings."),
    fields,
    initial,
    submit: (body) => send("PUT", `${path}/config`, body, ifMatch(initial)),
  });
}

async function limit(plugin: Plugin) {
  const { current, save } = await readForUpdate<Plugin>(pluginPath(plugin));
  const select = ({ topics, failed_action, fuel, max_memory }: Plugin) => ({ topics, failed_action, fuel, max_memory });
  openForm(plugin.name, {
    fields: [
      { name: "fuel", label: t("Fuel per call"), kind: "number", required: true },
      { name: "max_memory", label: t("Memory per instance"), required: true },
      { name: "topics", label: t("Topics of the publish hook"), kind: "list" },
      failedAction(),
    ],
    initial: select(current),
    select,
    submit: (body) => save({ topics: [], ...body }),
  });
}

async function describe(plugin: Plugin) {
  const { readme, sha256, metrics, running_status } = await send<Plugin>("GET", pluginPath(plugin));
  const failures = running_status.filter((it) => it.last_failure);
  openDialog(
    plugin.name,
    <>
      <Facts
        items={[
          ["SHA-256", sha256],
          ...Object.entries(metrics.counters).map(([name, value]): [string, string] => [name, count(value)]),
          ...failures.map(({ node, last_failure }): [string, string] => [node, last_failure ?? ""]),
        ]}
      />
      <CodeBlock>{readme ?? ""}</CodeBlock>
    </>,
  );
}

function Order({ path, names, index }: { path: string; names: string[]; index: number }) {
  const [before, after] = [names[index - 1], names[index + 1]];
  const move = (position: string) => perform(() => send("POST", `${path}/move`, { position }));
  return (
    <>
      <IconCommand
        label={t("Move up")}
        icon={<ArrowUp />}
        disabled={!before}
        onClick={() => move(`before:${before}`)}
      />
      <IconCommand
        label={t("Move down")}
        icon={<ArrowDown />}
        disabled={!after}
        onClick={() => move(`after:${after}`)}
      />
    </>
  );
}

function Install() {
  const reset = useRef<() => void>(null);
  const install = (file: File | null) => {
    // So that the same file can be chosen again, once it is allowed.
    reset.current?.();
    if (file) void perform(() => upload("/plugins/install", "plugin", file), t("Done"));
  };
  return (
    canWrite() && (
      <FileButton resetRef={reset} accept=".gz" onChange={install} inputProps={{ "aria-label": t("File") }}>
        {(props) => (
          <Button leftSection={<Upload />} {...props}>
            {t("Install plugin")}
          </Button>
        )}
      </FileButton>
    )
  );
}

function Installed() {
  const query = useGet("/plugins", {}, { every: LIVE });
  const names = query.data?.map(({ name }) => name) ?? [];
  return (
    <QueryTable
      query={query}
      empty={t("Nothing is set up yet.")}
      columns={[
        [t("Name"), (row) => <b title={row.description}>{row.name}</b>],
        [t("Version"), (row) => row.rel_vsn],
        [t("Hooks"), (row) => <Tags items={hooksOf(row)} />],
        [
          t("Status"),
          (row) => (
            <Health
              status={row.status === "running" && row.metrics.failures > 0 ? "degraded" : row.status}
              reason={row.running_status.find((it) => it.last_failure)?.last_failure ?? undefined}
            />
          ),
          "wrap",
        ],
        [t("Calls"), (row) => count(row.metrics.calls), "number"],
        [t("Failed"), (row) => count(row.metrics.failures), "number"],
        [
          t("Enabled"),
          (row) => (
            <Toggle
              name={row.name}
              on={row.status === "running"}
              set={(on) => send("PUT", `${pluginPath(row)}/${on ? "start" : "stop"}`)}
            />
          ),
        ],
      ]}
      controls={(row, index) => (
        <>
          <IconCommand forViewers label={t("View")} icon={<Eye />} onClick={() => perform(() => describe(row))} />
          <Order path={pluginPath(row)} names={names} index={index} />
          <Edit onClick={() => perform(() => configure(row))} />
          <IconCommand label={t("Limits")} icon={<SlidersHorizontal />} onClick={() => perform(() => limit(row))} />
          <Delete name={row.name} run={() => send("DELETE", pluginPath(row))} />
        </>
      )}
    />
  );
}

function editServer(server?: Server) {
  openForm(server?.name ?? t("Add ExHook server"), {
    fields: [
      { name: "name", label: t("Name"), required: true, fixed: server !== undefined },
      { name: "url", label: "URL", required: true, placeholder: "http://127.0.0.1:9000" },
      { name: "request_timeout", label: t("Request timeout"), placeholder: "5s" },
      failedAction(),
      ...clientTls(false),
    ],
    initial: server,
    submit: (body) =>
      server ? send("PUT", serverPath(server), body, ifMatch(server)) : send("POST", "/exhooks", body),
  });
}

function Servers() {
  const query = useDocument<Server[]>("/exhooks", { every: LIVE });
  const names = query.data?.map(({ name }) => name) ?? [];
  const worst = ({ node_status }: Server) => node_status.find((it) => it.status !== "connected") ?? node_status[0];
  return (
    <QueryTable
      query={query}
      empty={t("Nothing is set up yet.")}
      columns={[
        [t("Name"), (row) => <b>{row.name}</b>],
        ["URL", (row) => row.url],
        [t("Hooks"), (row) => <span title={row.hooks.map(({ name }) => name).join(", ")}>{row.hooks.length}</span>],
        [t("Status"), (row) => <Health status={worst(row)?.status} reason={worst(row)?.reason} />, "wrap"],
        [t("Calls"), (row) => count(row.metrics.succeed + row.metrics.failed), "number"],
        [t("Failed"), (row) => count(row.metrics.failed), "number"],
        [
          t("Enabled"),
          (row) => (
            <Toggle
              name={row.name}
              on={row.enable}
              set={(enable) => readForUpdate(serverPath(row)).then(({ current, save }) => save({ ...current, enable }))}
            />
          ),
        ],
      ]}
      controls={(row, index) => (
        <>
          <Order path={serverPath(row)} names={names} index={index} />
          <Edit onClick={() => perform(() => send<Server>("GET", serverPath(row)).then(editServer))} />
          <Delete name={row.name} run={() => send("DELETE", serverPath(row))} />
        </>
      )}
    />
  );
}

export function Plugins() {
  return (
    <Page
      title={t("Plugins")}
      about={t(
        "Hooks are called from top to bottom. Before an upload, run skein plugins allow with the package's SHA-256 checksum on this node.",
      )}
      actions={<Install />}
    >
      <Card flush>
        <Installed />
      </Card>
      <Card
        flush
        title={t("ExHook servers")}
        actions={<Command label={t("Add ExHook server")} onClick={() => editServer()} />}
      >
        <Servers />
      </Card>
    </Page>
  );
}
