import { Activity, Ban, Unplug } from "lucide-react";
import { useNavigate } from "react-router";
import { api, url, type Schemas } from "../../api/client";
import { LIVE, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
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

function Messages({ clientid, kind }: Props & { kind: "mqueue" | "inflight" }) {
  return (
    <Card flush>
      <QueryTable
        query={useGet(`/clients/{clientid}/${kind}_messages`, { path: { clientid } }, { every: LIVE })}
        empty={t("No messages.")}
        columns={[
          [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
          ["QoS", (row) => row.qos],
          [t("Size"), (row) => bytes(row.payload_size), "number"],
          [t("Published at"), (row) => time(row.publish_at)],
          [t("Expires at"), (row) => time(row.expire_at)],
        ]}
      />
    </Card>
  );
}

function Why({ clientid }: Props) {
  const why = useGet("/clients/{clientid}/why", { path: { clientid }, query: useFilters("topic") }, { keep: true });
  return (
    <Card flush title={t("Why does a message not arrive?")} actions={<Filter name="topic" label={t("Topic")} />}>
      <Loaded query={why}>
        {({ now, troubles }) => (
          <>
            <div className="body stack">
              {now.map((finding) => (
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
                [t("Reason"), (row) => row.message, "wrap"],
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
      <Loaded query={client}>{(data) => <Summary client={data} />}</Loaded>
      {!client.error && tabs}
      {tab === "why" || client.error ? (
        <Why clientid={clientid} />
      ) : tab === "mqueue" || tab === "inflight" ? (
        <Messages clientid={clientid} kind={tab} />
      ) : (
        <ClientSubscriptions clientid={clientid} />
      )}
    </Page>
  );
}
