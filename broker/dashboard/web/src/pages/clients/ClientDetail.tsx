import { Activity, Ban, Eye, Undo2, Unlink, Unplug } from "lucide-react";
import { useNavigate } from "react-router";
import { api, isNotFound, url, type Schemas } from "../../api/client";
import { LIVE, SLOW, useGet, useLastError } from "../../api/queries";
import { canWrite, isOperator } from "../../api/session";
import { openForm } from "../../forms/Form";
import { describeFact, describeTrouble } from "../../locale/causes";
import { t } from "../../locale/translate";
import { Command, confirm, Delete, IconCommand } from "../../ui/controls";
import { Filter, useFilters, useParam, useTabs } from "../../ui/filters";
import { bytes, count, duration, time } from "../../ui/format";
import { Banner, Card, Details, Explained, Facts, Mono, Page, Tags } from "../../ui/layout";
import { openDialog } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Payload, payloadPreview } from "../../ui/Payload";
import { Loaded } from "../../ui/states";
import { QueryTable, Table } from "../../ui/Table";
import { addBan } from "../access/Bans";
import { protocolName } from "./ClientLink";
import { disconnect, kick, Presence } from "./Clients";
import { presenceFacts } from "./presenceFacts";
import { RefusalTable } from "./RefusalTable";
import { RequestPanel } from "./RequestPanel";
import { RuleFailures } from "./RuleFailures";

interface Props {
  clientid: string;
}

const traffic = (messages?: number, size?: number) =>
  size === undefined ? undefined : t("{n} messages, {size}", { n: count(messages), size: bytes(size) });

function Summary({ client }: { client: Schemas["Client"] }) {
  const of = (value: number, limit: number | string) =>
    `${count(value)} / ${typeof limit === "number" ? count(limit) : "∞"}`;
  return (
    <div className="columns">
      <Card title={t("Connection")} actions={<Presence connected={client.connected} />}>
        <Facts
          items={[
            [t("Username"), client.username],
            [
              t("Address"),
              client.connected && client.ip_address
                ? `${client.ip_address}:${client.port ?? ""}`
                : (client.ip_address ?? client.last_ip_address ?? t("Unknown")),
            ],
            [t("Protocol"), protocolName(client)],
            [t("Listener"), client.listener],
            [t("Keep alive"), client.keepalive === undefined ? undefined : `${client.keepalive} s`],
            client.connected
              ? [t("Connected at"), time(client.connected_at)]
              : [t("Disconnected at"), time(client.disconnected_at)],
            [t("From the client"), traffic(client.recv_msg, client.recv_oct)],
            [t("To the client"), traffic(client.send_msg, client.send_oct)],
          ]}
        />
      </Card>
      <Card title={t("Session")}>
        <Facts
          items={[
            [t("Node"), client.node],
            [t("Session expiry"), duration(client.expiry_interval * 1000)],
            [t("Subscriptions"), of(client.subscriptions_cnt, client.subscriptions_max)],
            [t("Queued"), of(client.mqueue_len, client.mqueue_max)],
            [t("In flight"), of(client.inflight_cnt, client.inflight_limit ?? client.inflight_max)],
            [
              t("Attributes"),
              client.client_attrs && <Tags items={Object.entries(client.client_attrs).map((pair) => pair.join("="))} />,
            ],
          ]}
        />
      </Card>
    </div>
  );
}

function ClientSubscriptions({ clientid }: Props) {
  const params = { path: { clientid } };
  const subscribe = () =>
    openForm<Schemas["WantedSubscription"]>(t("Subscribe"), {
      fields: [
        { name: "topic", label: t("Topic filter"), required: true },
        { name: "qos", label: "QoS", kind: "number", options: ["0", "1", "2"] },
      ],
      submit: (body) => api.POST("/clients/{clientid}/subscribe", { params, body }),
    });
  return (
    <Card
      flush
      title={t("Subscriptions")}
      actions={isOperator() && <Command label={t("Subscribe")} onClick={subscribe} />}
    >
      <QueryTable
        query={useGet("/clients/{clientid}/subscriptions", params)}
        empty={t("No subscriptions.")}
        columns={[
          [t("Topic filter"), (row) => <Mono>{row.topic}</Mono>],
          ["QoS", (row) => row.qos],
          ["No Local", (row) => row.nl],
          ["Retain As Published", (row) => row.rap],
          ["Retain Handling", (row) => row.rh],
        ]}
        controls={({ topic }) =>
          isOperator() && (
            <Delete name={topic} run={() => api.POST("/clients/{clientid}/unsubscribe", { params, body: { topic } })} />
          )
        }
      />
    </Card>
  );
}

function Messages({ clientid, kind }: Props & { kind: "mqueue" | "inflight" }) {
  const { byCursor, pager } = usePaging([clientid, kind]);
  const messages = useGet(
    `/clients/{clientid}/${kind}_messages`,
    { path: { clientid }, query: { ...byCursor, payload: "base64" } },
    { every: SLOW },
  );
  const isOnlyPage = !byCursor.cursor && !messages.data?.meta.hasnext;
  return (
    <Card flush>
      <QueryTable
        query={messages}
        empty={isOnlyPage ? t("No messages.") : t("No messages on this page.")}
        columns={[
          [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
          ["QoS", (row) => row.qos],
          [t("Payload"), ({ payload }) => <Mono>{payload && payloadPreview(payload)}</Mono>, "wrap"],
          [t("Size"), (row) => bytes(row.payload_size), "number"],
          [t("Published at"), (row) => time(row.publish_at)],
          [t("Expires at"), (row) => time(row.expire_at)],
        ]}
        controls={({ msgid, topic, payload, payload_size }) => (
          <>
            {payload && (
              <IconCommand
                forViewers
                label={t("View")}
                icon={<Eye />}
                onClick={() => openDialog(topic ?? t("Message"), <Payload base64={payload} size={payload_size ?? 0} />)}
              />
            )}
            {kind === "mqueue" && msgid && (
              <IconCommand
                label={t("Withdraw")}
                icon={<Undo2 />}
                onClick={() =>
                  confirm(t("Withdraw"), t("Withdraw this message? The client will not get it."), () =>
                    api.DELETE("/clients/{clientid}/mqueue_messages/{msgid}", {
                      params: { path: { clientid, msgid } },
                    }),
                  )
                }
              />
            )}
          </>
        )}
      />
      {pager(messages)}
    </Card>
  );
}

export function Why({ clientid, showsPresence }: Props & { showsPresence?: boolean }) {
  const why = useGet(
    "/clients/{clientid}/why",
    { path: { clientid }, query: useFilters("topic") },
    { keep: true, every: SLOW },
  );
  return (
    <Card flush title={t("Why does a message not arrive?")} actions={<Filter name="topic" label={t("Topic")} />}>
      <Loaded query={why}>
        {({ state = [], troubles, refusals, presence }) => (
          <>
            <div className="body stack">
              {state.map(describeFact).map(([tone, text]) => (
                <Banner key={text} tone={tone}>
                  {text}
                </Banner>
              ))}
              {showsPresence && presence && <Facts items={presenceFacts(presence)} />}
            </div>
            {refusals.length > 0 && <RefusalTable rows={refusals} />}
            {(troubles.length > 0 || refusals.length === 0) && (
              <Table
                rows={troubles}
                empty={t(
                  "No MQTT refusals or drops are recorded for this client. Failures in rules and actions are listed below.",
                )}
                columns={[
                  [t("Time"), (row) => time(row.last_at)],
                  [
                    t("Reason"),
                    (row) => (
                      <>
                        <Explained text={describeTrouble(row)} />
                        <Details>{row.message}</Details>
                      </>
                    ),
                    "wrap",
                  ],
                  [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
                  [t("Count"), (row) => count(row.times), "number"],
                ]}
              />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function ClientDetail() {
  const [clientid] = useParam("id");
  const navigate = useNavigate();
  const client = useGet("/clients/{clientid}", { path: { clientid } }, { every: LIVE });
  const error = useLastError(client);
  const [tab, tabs] = useTabs({
    subscriptions: t("Subscriptions"),
    mqueue: t("Queued"),
    inflight: t("In flight"),
    ...(canWrite() && { request: t("Command") }),
    ...(isOperator() && { why: t("Diagnosis") }),
  });
  return (
    <Page
      title={clientid}
      actions={
        <>
          {isOperator() && (
            <>
              {" "}
              <Command
                label={t("Live packets")}
                icon={<Activity />}
                onClick={() => navigate(url`/packets?by=clientid&value=${clientid}`)}
              />
              <Command label={t("Ban")} icon={<Ban />} onClick={() => addBan(clientid)} />
            </>
          )}
          <Command
            label={t("Disconnect")}
            icon={<Unlink />}
            disabled={!client.data?.connected}
            onClick={() => disconnect(clientid)}
          />
          <Command label={t("Kick")} icon={<Unplug />} onClick={() => kick(clientid, () => navigate("/clients"))} />
        </>
      }
    >
      {isNotFound(error) ? (
        <Banner tone="warn">
          {error.isPartial
            ? t("The state of this client is unknown: its session may be on an unreachable node.")
            : t("This client has no session.")}
        </Banner>
      ) : (
        <Loaded query={{ ...client, error }}>{(data) => <Summary client={data} />}</Loaded>
      )}
      {!error && tabs}
      {tab === "why" || error ? (
        isOperator() && (
          <>
            <Why showsPresence clientid={clientid} />
            <RuleFailures clientid={clientid} />
          </>
        )
      ) : tab === "request" ? (
        <RequestPanel key={clientid} clientid={clientid} />
      ) : tab === "mqueue" || tab === "inflight" ? (
        <Messages clientid={clientid} kind={tab} />
      ) : (
        <ClientSubscriptions clientid={clientid} />
      )}
    </Page>
  );
}
