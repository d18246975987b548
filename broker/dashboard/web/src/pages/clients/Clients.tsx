import { RefreshCw, Unlink, Unplug } from "lucide-react";
import { Link } from "react-router";
import { api, readPages, send, url, type Schemas } from "../../api/client";
import { refresh, useDocument, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Command, confirm, IconCommand } from "../../ui/controls";
import { Filter, useFilters } from "../../ui/filters";
import { count, NONE, time } from "../../ui/format";
import { Card, Mono, Page, Status, Tags } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { ClientLink, protocolName } from "./ClientLink";

export const Presence = ({ connected }: { connected?: boolean }) => (
  <Status tone={connected ? "good" : "muted"}>{connected ? t("Connected") : t("Offline")}</Status>
);

/** The list leaves out the user name of a session that is only on disk. */
function StoredUsername({ clientid = "", node }: { clientid?: string; node?: string }) {
  const { data, error } = useDocument<Schemas["Client"]>(url`/clients/${clientid}` + (node ? url`?node=${node}` : ""));
  if (error) return <span className="muted">{t("Unknown")}</span>;
  return data && (data.username ?? NONE);
}

export function disconnect(clientid: string) {
  confirm(t("Disconnect"), t("Disconnect {name}? Its session and its queued messages stay.", { name: clientid }), () =>
    send("POST", url`/clients/${clientid}/disconnect`),
  );
}

export function kick(clientid: string, after?: () => unknown) {
  confirm(
    t("Kick"),
    t("Disconnect {name} and end its session? Its queued messages are lost.", { name: clientid }),
    async () => {
      await api.POST("/clients/kickout/bulk", { body: [clientid] });
      after?.();
    },
  );
}

const KICKED_MAX = 1000;
const NAMED_MAX = 10;

/** Kicks the clients that match now, not those that connect while the question is open. */
async function kickMatching(filters: Record<string, string>) {
  const { rows, isComplete } = await readPages<Schemas["Client"]>("/clients", KICKED_MAX, filters);
  if (!isComplete) throw new Error(t("More than {n} clients match. Narrow the filters.", { n: count(KICKED_MAX) }));
  const body = rows.flatMap(({ clientid }) => clientid ?? []);
  await approve(
    t("Kick"),
    <>
      {t("Disconnect {n} clients and end their sessions? Their queued messages are lost.", { n: count(body.length) })}
      <div>
        <Tags items={body.length > NAMED_MAX ? [...body.slice(0, NAMED_MAX), "…"] : body} />
      </div>
    </>,
  );
  await api.POST("/clients/kickout/bulk", { body });
}

export function Clients() {
  const filters = useFilters("like_clientid", "like_username", "ip_address", "conn_state", "node", "sort");
  const { sort, ...selection } = filters;
  const nodes = useGet("/cluster").data?.nodes ?? [];
  const { byCursor, pager } = usePaging(filters);
  // Not polled: a search may walk through every session.
  const clients = useGet("/clients", { query: { ...(filters as object), ...byCursor } }, { keep: true });
  const now = useGet("/monitor_current").data;
  return (
    <Page
      title={t("Sessions")}
      about={
        now &&
        t("{connected} connected, {sessions} sessions", {
          connected: count(now.live_connections),
          sessions: count(now.connections),
        })
      }
      actions={
        <>
          {Object.keys(selection).length > 0 && (
            <Command
              label={t("Kick all matching")}
              icon={<Unplug />}
              disabled={!clients.data?.data.length}
              onClick={() => perform(() => kickMatching(selection), t("Done"))}
            />
          )}
          <Command forViewers label={t("Refresh")} icon={<RefreshCw />} onClick={refresh} />
        </>
      }
    >
      <div className="filters">
        <Filter name="like_clientid" label={t("Client ID")} />
        <Filter name="like_username" label={t("Username")} />
        <Filter name="ip_address" label={t("IP address")} />
        <Filter
          name="conn_state"
          label={t("Any status")}
          options={[
            { value: "connected", label: t("Connected") },
            { value: "disconnected", label: t("Offline") },
          ]}
        />
        {nodes.length > 1 && <Filter name="node" label={t("All nodes")} options={nodes} />}
        <Filter
          name="sort"
          label={t("Unsorted")}
          options={[{ value: "mqueue_len", label: t("Longest queue first") }]}
        />
      </div>
      <Card flush>
        <QueryTable
          query={clients}
          empty={
            <>
              {Object.keys(filters).length > 0 ? t("Nothing matches.") : t("No client is connected.")}{" "}
              {filters.like_clientid && (
                <Link to={url`/clients/detail?id=${filters.like_clientid}`}>
                  {t("See whether {name} was refused or disconnected.", { name: filters.like_clientid })}
                </Link>
              )}
            </>
          }
          columns={[
            [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
            [t("Username"), (row) => row.username ?? (row.connected ? undefined : <StoredUsername {...row} />)],
            [t("Status"), (row) => <Presence connected={row.connected} />],
            [t("IP address"), (row) => <Mono>{row.ip_address ?? row.last_ip_address ?? t("Unknown")}</Mono>],
            nodes.length > 1 ? [t("Node"), (row) => row.node] : [t("Protocol"), (row) => protocolName(row)],
            [t("Subscriptions"), (row) => count(row.subscriptions_cnt), "number"],
            [
              t("Queued"),
              (row) =>
                row.mqueue_len ? (
                  <ClientLink id={row.clientid} tab="mqueue" label={count(row.mqueue_len)} />
                ) : (
                  count(row.mqueue_len)
                ),
              "number",
            ],
            [t("Connected at"), (row) => time(row.connected_at)],
          ]}
          controls={(row) => (
            <>
              <IconCommand
                label={t("Disconnect")}
                icon={<Unlink />}
                disabled={!row.connected}
                onClick={() => disconnect(row.clientid ?? "")}
              />
              <IconCommand label={t("Kick")} icon={<Unplug />} onClick={() => kick(row.clientid ?? "")} />
            </>
          )}
        />
        {sort ? (
          <div className="pager muted">{t("At most the {n} longest queues are listed.", { n: PAGE_SIZE })}</div>
        ) : (
          pager(clients)
        )}
      </Card>
    </Page>
  );
}
