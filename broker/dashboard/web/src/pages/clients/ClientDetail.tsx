import { Activity, Ban, Unplug } from "lucide-react";
import { useNavigate } from "react-router";
import { api, ApiError, url, type Schemas } from "../../api/client";
import { LIVE, useDownNodes, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { causeTitle } from "../../locale/causes";
import { t } from "../../locale/translate";
import { Command, Delete } from "../../ui/controls";
import { Filter, useFilters, useParam, useTabs } from "../../ui/filters";
import { bytes, count, duration, time } from "../../ui/format";
import { Banner, Card, Facts, Mono, Page, Tags } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { QueryTable, Table } from "../../ui/Table";
import { addBan } from "../access/Bans";
import { protocolName } from "./ClientLink";
import { kick, Presence } from "./Clients";

interface Props {
  clientid: string;
}

function Summary({ client }: { client: Schemas["Client"] }) {
  const of = (value: number, limit: number | string) =>
    `${count(value)} / ${typeof limit === "number" ? count(limit) : "∞"}`;
  return (
    <div className="columns">
      <Card title={t("Connection")} actions={<Presence connected={client.connected} />}>
        <Facts
          items={[
            [t("Username"), client.username],
            [t("Address"), client.ip_address && `${client.ip_address}:${client.port ?? ""}`],
            [t("Protocol"), protocolName(client.proto_ver)],
            [t("Listener"), client.listener],
            [t("Keep alive"), client.keepalive === undefined ? undefined : `${client.keepalive} s`],
            client.connected
              ? [t("Connected at"), time(client.connected_at)]
              : [t("Disconnected at"), time(client.disconnected_at)],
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
            [t("In flight"), of(client.inflight_cnt, client.inflight_max)],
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
    <Card flush title={t("Subscriptions")} actions={<Command label={t("Subscribe")} onClick={subscribe} />}>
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
        controls={({ topic }) => (
          <Delete name={topic} run={() => api.POST("/clients/{clientid}/unsubscribe", { params, body: { topic } })} />
        )}
      />
    </Card>
  );
}

/** `total` is the session's own count, which includes messages that the API does not list. */
function Messages({ clientid, kind, total }: Props & { kind: "mqueue" | "inflight"; total: number }) {
  const messages = useGet(`/clients/{clientid}/${kind}_messages`, { path: { clientid } }, { every: LIVE });
  const listed = messages.data?.data.length ?? 0;
  const unlisted = t(
    "Messages that are not listed: {n}. The list has only the next messages in memory, and none on disk.",
    { n: count(total - listed) },
  );
  return (
    <Card flush>
      <QueryTable
        query={messages}
        empty={total > 0 ? unlisted : t("No messages.")}
        columns={[
          [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
          ["QoS", (row) => row.qos],
          [t("Size"), (row) => bytes(row.payload_size), "number"],
          [t("Published at"), (row) => time(row.publish_at)],
          [t("Expires at"), (row) => time(row.expire_at)],
        ]}
      />
      {listed > 0 && total > listed && <div className="pager muted">{unlisted}</div>}
    </Card>
  );
}

/** A message may end in the name of a reason code, such as `BadUserNameOrPassword`. */
const inWords = (message: string) =>
  message.replace(/(?<=: )([A-Z][a-z]+){2,}\b/, (name) => name.replace(/\B[A-Z]/g, " $&").toLowerCase());

function Why({ clientid }: Props) {
  const isPartial = useDownNodes().length > 0;
  const why = useGet("/clients/{clientid}/why", { path: { clientid }, query: useFilters("topic") }, { keep: true });
  return (
    <Card flush title={t("Why does a message not arrive?")} actions={<Filter name="topic" label={t("Topic")} />}>
      <Loaded query={why}>
        {({ node, now, troubles }) => (
          <>
            <div className="body stack">
              {(node || !isPartial ? now : []).map((finding) => (
                <Banner key={finding} tone="muted">
                  {finding}
                </Banner>
              ))}
            </div>
            <Table
              rows={troubles}
              empty={t("No refusals or drops are recorded for this client.")}
              columns={[
                [t("Time"), (row) => time(row.last_at)],
                [
                  t("Reason"),
                  (row) => (
                    <>
                      <b>{causeTitle(row.cause)}</b>
                      <div className="muted">{inWords(row.message)}</div>
                    </>
                  ),
                  "wrap",
                ],
                [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
                [t("Count"), (row) => count(row.times), "number"],
              ]}
            />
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
  const isAbsent = client.error instanceof ApiError && client.error.status === 404;
  const isPartial = useDownNodes().length > 0;
  const [tab, tabs] = useTabs({
    subscriptions: t("Subscriptions"),
    mqueue: t("Queued"),
    inflight: t("In flight"),
    why: t("Diagnosis"),
  });
  return (
    <Page
      title={clientid}
      actions={
        <>
          <Command
            label={t("Live packets")}
            icon={<Activity />}
            onClick={() => navigate(url`/packets?by=clientid&value=${clientid}`)}
          />
          <Command label={t("Ban")} icon={<Ban />} onClick={() => addBan(clientid)} />
          <Command label={t("Kick")} icon={<Unplug />} onClick={() => kick(clientid, () => navigate("/clients"))} />
        </>
      }
    >
      {isAbsent ? (
        <Banner tone="warn">
          {isPartial
            ? t("The state of this client is unknown: its session may be on an unreachable node.")
            : t("This client has no session.")}
        </Banner>
      ) : (
        <Loaded query={client}>{(data) => <Summary client={data} />}</Loaded>
      )}
      {!client.error && tabs}
      {tab === "why" || client.error ? (
        <Why clientid={clientid} />
      ) : tab === "mqueue" || tab === "inflight" ? (
        client.data && (
          <Messages
            clientid={clientid}
            kind={tab}
            total={tab === "mqueue" ? client.data.mqueue_len : client.data.inflight_cnt}
          />
        )
      ) : (
        <ClientSubscriptions clientid={clientid} />
      )}
    </Page>
  );
}
