import { Trash2 } from "lucide-react";
import { Link } from "react-router";
import { send, url, type Json, type Schemas } from "../../api/client";
import { numbersIn } from "../../api/failedNodes";
import { SLOW, useDocument, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { serverTls } from "../../forms/tls";
import { t } from "../../locale/translate";
import { Add, Command, confirm, Delete, IconCommand } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { count } from "../../ui/format";
import { Card, Facts, Health, Mono, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable, Table } from "../../ui/Table";
import { authenticators } from "../access/backends";
import { addEntry, isOfKind } from "../access/Chain";
import { approveChange, authenticatorChain } from "../access/impact";
import { ClientLink } from "../clients/ClientLink";

interface Gateway {
  name: string;
  status: "running" | "stopped" | "unloaded";
  current_connections: number;
  listeners: { id: string; type: string; name: string; bind: string; running: boolean; current_connections: number }[];
}

interface Clients {
  data: { clientid: string; username?: string; ip_address?: string; last_ip_address?: string; node: string }[];
  meta: { hasnext: boolean };
}

/** Each protocol's kinds of listeners, with their usual ports. */
const PROTOCOLS: Record<string, { title: string; ports: Record<string, number> }> = {
  stomp: { title: "STOMP", ports: { tcp: 61613, ssl: 61614, ws: 61615, wss: 61616 } },
  mqttsn: { title: "MQTT-SN", ports: { udp: 1884, dtls: 1885 } },
  coap: { title: "CoAP", ports: { udp: 5683, dtls: 5684 } },
  lwm2m: { title: "LwM2M", ports: { udp: 5783, dtls: 5784 } },
};

const titleOf = (name: string) => PROTOCOLS[name]?.title ?? name;

function addListener({ name }: Gateway) {
  const ports = PROTOCOLS[name]?.ports ?? {};
  const fields = (inputs: Json): Field[] => {
    const { type = Object.keys(ports)[0] } = inputs;
    const isDtls = type === "dtls";
    const certificate = serverTls(inputs, isDtls ? "dtls_options" : "ssl_options");
    return [
      { name: "type", label: t("Type"), options: Object.keys(ports) },
      { name: "name", label: t("Name"), required: true, initial: "default" },
      { name: "bind", label: t("Address"), required: true, placeholder: `0.0.0.0:${ports[String(type)]}` },
      { name: "max_connections", label: t("Maximum connections"), kind: "number" },
      ...(isDtls ? [{ name: "dtls_options.psk_file", label: t("Pre-shared keys (file)") }] : []),
      ...(["ssl", "wss", "dtls"].includes(String(type)) ? certificate : []),
    ];
  };
  openForm(t("Add listener"), {
    fields,
    submit: async (listener) => {
      const gateway = (await send<Gateway[]>("GET", "/gateways")).find((other) => other.name === name);
      // Only the first route loads a gateway, and only the second refuses a name that is in use.
      if (gateway?.status === "unloaded") await send("PUT", url`/gateways/${name}`, { listeners: [listener] });
      else await send("POST", url`/gateways/${name}/listeners`, listener);
    },
  });
}

function Listeners({ gateway }: { gateway: Gateway }) {
  return (
    <Card title={t("Listeners")} actions={<Add label={t("Add listener")} onClick={() => addListener(gateway)} />} flush>
      <Table
        rows={gateway.listeners}
        empty={t("Add a listener to start this gateway.")}
        columns={[
          [t("Name"), (row) => row.name],
          [t("Type"), (row) => <Tags items={[row.type]} />],
          [t("Address"), (row) => <Mono>{row.bind}</Mono>],
          [t("Status"), (row) => <Health status={row.running ? "running" : "stopped"} />],
          [t("Connections"), (row) => count(row.current_connections), "number"],
        ]}
        controls={({ id }) => (
          <Delete name={id} run={() => send("DELETE", url`/gateways/${gateway.name}/listeners/${id}`)} />
        )}
      />
    </Card>
  );
}

function Authentication({ name }: { name: string }) {
  const path = url`/gateways/${name}/authentication`;
  const query = useDocument<Json | Json[] | null>(path);
  const shared = useGet("/authentication").data;
  const review = (authenticator: Schemas["AccessEdit"]) => approveChange({ gateway: name, authenticator });
  async function remove() {
    const warning = t("Delete {name}? This cannot be undone.", { name: t("Authentication") });
    await approveChange({ gateway: name, authenticator: { delete: true } }, warning, t("Delete"));
    await send("DELETE", path);
  }
  const testAs = (identity: Json) => shared?.find((entry) => isOfKind(entry, identity))?.id;
  const actions = query.data ? (
    <IconCommand label={t("Delete")} icon={<Trash2 />} onClick={() => perform(remove, t("Done"))} />
  ) : (
    <Command
      label={t("Add authenticator")}
      onClick={() =>
        addEntry(t("Add authenticator"), { ...authenticatorChain(), path, review }, authenticators(), testAs)
      }
    />
  );
  return (
    <Card title={t("Authentication")} actions={actions}>
      <Loaded query={query}>
        {(chain) =>
          chain ? (
            <Tags items={[chain].flat().map(({ backend, mechanism }) => String(backend ?? mechanism))} />
          ) : (
            <p className="muted">{t("Its clients are authenticated like MQTT clients.")}</p>
          )
        }
      </Loaded>
    </Card>
  );
}

function Activity({ name }: { name: string }) {
  const { byNumber, pager } = usePaging(name);
  const clients = useDocument<Clients>(url`/gateways/${name}/clients?page=${byNumber.page}&limit=${byNumber.limit}`, {
    every: SLOW,
    keep: true,
  });
  const metrics = useDocument<Record<string, number>>(url`/gateways/${name}/metrics`, { every: SLOW });
  return (
    <>
      <Card title={t("Clients")} flush>
        <QueryTable
          query={clients}
          empty={t("No client is connected.")}
          columns={[
            [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
            [t("Username"), (row) => row.username],
            [t("Address"), (row) => <Mono>{row.ip_address ?? row.last_ip_address ?? t("Unknown")}</Mono>],
            [t("Node"), (row) => row.node],
          ]}
        />
        {pager(clients)}
      </Card>
      <Card title={t("Metrics")}>
        <Loaded query={metrics}>
          {(counters) => <Facts items={numbersIn(counters).map(([counter, value]) => [counter, count(value)])} />}
        </Loaded>
      </Card>
    </>
  );
}

function Controls({ gateway: { name, status } }: { gateway: Gateway }) {
  const enable = (on: boolean) => send("PUT", url`/gateways/${name}/enable/${String(on)}`);
  const question = t("Stop {name}? Its clients are disconnected.", { name: titleOf(name) });
  return (
    <>
      <Link to={url`/settings?search=gateway.${name}.`}>{t("Settings")}</Link>
      {status === "running" ? (
        <Command label={t("Stop")} onClick={() => confirm(t("Stop"), question, () => enable(false))} />
      ) : (
        <Command label={t("Start")} onClick={() => perform(() => enable(true))} />
      )}
    </>
  );
}

export function Gateways() {
  const query = useDocument<Gateway[]>("/gateways", { every: SLOW });
  const [chosen] = useParam("name");
  const gateway = query.data?.find(({ name }) => name === chosen);
  const isLoaded = gateway && gateway.status !== "unloaded";
  if (gateway)
    return (
      <Page
        title={titleOf(gateway.name)}
        about={<Health status={gateway.status} />}
        actions={isLoaded && <Controls gateway={gateway} />}
      >
        <Listeners gateway={gateway} />
        {isLoaded && <Authentication name={gateway.name} />}
        {isLoaded && <Activity name={gateway.name} />}
      </Page>
    );
  return (
    <Page title={t("Gateways")} about={t("Devices that do not speak MQTT reach the same topics through a gateway.")}>
      <Card flush>
        <QueryTable
          query={query}
          empty={t("No listeners.")}
          columns={[
            [t("Name"), ({ name }) => <Link to={url`/gateways?name=${name}`}>{titleOf(name)}</Link>],
            [t("Status"), (row) => <Health status={row.status} />],
            [t("Listeners"), (row) => <Tags items={row.listeners.map(({ type, bind }) => `${type}://${bind}`)} />],
            [t("Connections"), (row) => count(row.current_connections), "number"],
          ]}
        />
      </Card>
    </Page>
  );
}
