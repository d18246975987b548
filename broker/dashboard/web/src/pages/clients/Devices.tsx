import { useQuery } from "@tanstack/react-query";
import { RefreshCw, ShieldOff, Trash2, Upload } from "lucide-react";
import { Link } from "react-router";
import { api, url, type Schemas } from "../../api/client";
import { refresh, SLOW, useGet } from "../../api/queries";
import { isOperator } from "../../api/session";
import { describeDeparture } from "../../locale/causes";
import { t } from "../../locale/translate";
import { Add, Command, confirm, IconCommand } from "../../ui/controls";
import { Filter, useFilters } from "../../ui/filters";
import { ago, time } from "../../ui/format";
import { Banner, Card, Page, Status, type Tone } from "../../ui/layout";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { importDevices } from "../access/importUsers";
import { enrolDevices } from "./enrol";
import { removeDevices } from "./remove";

type State = Schemas["DeviceState"];

const states = (): Record<State, [Tone, string]> => ({
  online: ["good", t("Online")],
  offline: ["warn", t("Offline")],
  never_connected: ["muted", t("Never connected")],
  revoked: ["bad", t("Revoked")],
  unknown: ["muted", t("Unknown")],
});

export function DeviceState({ state }: { state: State }) {
  const [tone, label] = states()[state];
  return <Status tone={tone}>{label}</Status>;
}

export const revoke = (clientid: string) =>
  confirm(
    t("Revoke"),
    t("Revoke {name}? It is disconnected, its queued messages are lost, and its secret and certificate stop working.", {
      name: clientid,
    }),
    () => api.POST("/devices/{clientid}/revoke", { params: { path: { clientid } } }),
  );

interface Selection {
  limit: number;
  cursor?: string;
  prefix?: string;
  state?: State;
  missing?: string;
}

/** The API examines a limited number of users per request, so one page may take several requests. */
async function readPage({ limit, cursor, ...filters }: Selection, signal: AbortSignal) {
  const data: Schemas["Device"][] = [];
  for (let requests = 1; ; requests += 1) {
    const query = { ...filters, cursor, limit: limit - data.length };
    const page = (await api.GET("/devices", { params: { query }, signal })).data as Schemas["DevicesPage"];
    data.push(...page.data);
    if (!page.meta.cursor || data.length >= limit) return { data, meta: page.meta, requests };
    cursor = page.meta.cursor;
  }
}

function MissingAcl() {
  const sources = useGet("/authorization/sources").data?.sources;
  const noMatch = useGet("/authorization/settings").data?.no_match;
  const isOpen =
    noMatch === "allow" ? sources?.every(({ enable }) => !enable) : noMatch === "auto" && sources?.length === 0;
  if (!isOpen) return null;
  return (
    <Banner tone="warn">
      {t("No ACL source is enabled, so every client may use every topic.")}{" "}
      <Link to="/acl?tab=all">{t("Confine each device to its topics.")}</Link>
    </Banner>
  );
}

export function Devices() {
  // A status is a state, or the time for which a device has been missing.
  const { prefix: own, status, tenant } = useFilters("prefix", "status", "tenant");
  const prefix = tenant ? `tenant:${tenant}:${own ?? ""}` : own;
  const filters = { prefix, [status && status in states() ? "state" : "missing"]: status };
  const { byCursor, pager } = usePaging(filters);
  const selection = { ...filters, ...byCursor };
  const devices = useQuery({
    queryKey: ["/devices", selection],
    queryFn: ({ signal }) => readPage(selection, signal),
    // A search through a large fleet is not polled.
    refetchInterval: ({ state }) => state.data?.requests === 1 && SLOW,
  });
  const since = (at?: string | null) => at && <span title={time(at)}>{ago(at, devices.dataUpdatedAt)}</span>;
  return (
    <Page
      title={t("Devices")}
      about={t("Enrolled devices, connected or not. Each has credentials that are bound to its client ID.")}
      actions={
        <>
          <Command forViewers label={t("Refresh")} icon={<RefreshCw />} onClick={refresh} />
          {isOperator() && <Command label={t("Import")} icon={<Upload />} onClick={importDevices} />}
          <Command label={t("Remove devices")} icon={<Trash2 />} onClick={() => removeDevices({ prefix })} />
          <Add label={t("Enrol devices")} onClick={() => enrolDevices(tenant)} />
        </>
      }
    >
      {!!devices.data?.data.length && isOperator() && <MissingAcl />}
      <div className="filters">
        <Filter name="prefix" label={t("ID prefix")} />
        {isOperator() && <Filter name="tenant" label={t("Tenant")} />}
        <Filter
          name="status"
          label={t("Any status")}
          options={[
            { value: "online", label: t("Online") },
            { value: "offline", label: t("Offline") },
            { value: "1h", label: t("Missing for an hour") },
            { value: "24h", label: t("Missing for a day") },
            { value: "never_connected", label: t("Never connected") },
            { value: "revoked", label: t("Revoked") },
          ]}
        />
      </div>
      <Card flush>
        <QueryTable
          query={devices}
          empty={(prefix ?? status ?? byCursor.cursor) ? t("Nothing matches.") : t("No device is enrolled yet.")}
          columns={[
            [
              t("Device"),
              ({ clientid }) => (
                <Link to={url`/devices/detail?id=${clientid}`} title={clientid}>
                  {clientid}
                </Link>
              ),
            ],
            [t("Status"), ({ state }) => <DeviceState state={state} />],
            [t("Last seen"), ({ presence }) => (presence?.connected ? t("Now") : since(presence?.last_seen_at))],
            [t("Last publish"), ({ presence }) => since(presence?.last_publish_at)],
            [t("Disconnect reason"), ({ presence }) => presence && describeDeparture(presence)?.[0]],
          ]}
          controls={({ clientid, state }) =>
            state !== "revoked" && (
              <IconCommand label={t("Revoke")} icon={<ShieldOff />} onClick={() => revoke(clientid)} />
            )
          }
        />
        {pager(devices)}
      </Card>
    </Page>
  );
}
