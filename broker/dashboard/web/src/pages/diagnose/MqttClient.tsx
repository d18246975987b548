import { X } from "lucide-react";
import type { MqttClient as Connection } from "mqtt";
import { useEffect, useState } from "react";
import { Link } from "react-router";
import type { Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { Form } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command, IconCommand } from "../../ui/controls";
import { payloadText, time } from "../../ui/format";
import { Banner, Card, Health, Mono, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { useRecent } from "./recent";

type QoS = 0 | 1 | 2;
interface Message {
  at: number;
  isSent: boolean;
  topic: string;
  qos: QoS;
  payload: string;
}

const SHOWN_BYTES = 4096;
const qosField: Field = { name: "qos", label: "QoS", kind: "number", options: ["0", "1", "2"] };

function Session({ connection, record }: { connection: Connection; record: (messages: Message[]) => void }) {
  const [filters, setFilters] = useState<string[]>([]);
  const subscribe = async ({ topic, qos }: { topic: string; qos: QoS }) => {
    await connection.subscribeAsync(topic, { qos });
    setFilters((old) => [...new Set([...old, topic])]);
  };
  const unsubscribe = (topic: string) =>
    connection.unsubscribeAsync(topic).then(() => setFilters((old) => old.filter((other) => other !== topic)));
  const publish = async ({ topic, qos, retain, payload = "" }: Message & { retain: boolean }) => {
    await connection.publishAsync(topic, payload, { qos, retain });
    record([{ at: Date.now(), isSent: true, topic, qos, payload }]);
  };
  return (
    <div className="columns">
      <Card title={t("Subscribe")}>
        <Form
          verb={t("Subscribe")}
          submit={subscribe}
          fields={[{ name: "topic", label: t("Topic filter"), required: true, initial: "demo/#" }, qosField]}
        />
        {filters.map((topic) => (
          <div key={topic} className="row">
            <Mono>{topic}</Mono>
            <IconCommand
              forViewers
              label={t("Remove")}
              icon={<X />}
              onClick={() => perform(() => unsubscribe(topic))}
            />
          </div>
        ))}
      </Card>
      <Card title={t("Publish")}>
        <Form
          verb={t("Publish")}
          submit={publish}
          fields={[
            { name: "topic", label: t("Topic"), required: true, initial: "demo/1" },
            qosField,
            { name: "payload", label: t("Payload"), kind: "code", initial: '{"temperature": 21.5}' },
            { name: "retain", label: t("Retain"), kind: "switch" },
          ]}
        />
      </Card>
    </div>
  );
}

function addressOf(listeners: Schemas["Listener"][]) {
  const types = location.protocol === "https:" ? ["wss"] : ["ws", "wss"];
  const listener = listeners.find(({ type, status }) => types.includes(type) && status.running);
  return listener && `${listener.type}://${location.hostname}:${listener.bind.split(":").at(-1) ?? ""}/mqtt`;
}

export function MqttClient() {
  const listeners = useGet("/listeners");
  const [connection, setConnection] = useState<Connection>();
  const [clientId] = useState(() => `dashboard-${Math.random().toString(16).slice(2, 8)}`);
  const { items, add } = useRecent<Message>();
  useEffect(() => () => void connection?.end(), [connection]);

  async function connect({ address, ...login }: { address: string }) {
    const { default: mqtt } = await import("mqtt");
    // The Content Security Policy allows no worker for timers.
    const made = await mqtt.connectAsync(
      address,
      { ...login, protocolVersion: 5, reconnectPeriod: 0, timerVariant: "native" },
      false,
    );
    made.on("message", (topic, payload: Uint8Array, { qos }) =>
      add([{ at: Date.now(), isSent: false, topic, qos, payload: payloadText(payload).slice(0, SHOWN_BYTES) }]),
    );
    made.on("close", () => setConnection(undefined));
    setConnection(made);
  }

  return (
    <Page
      title={t("MQTT client")}
      about={t("Publish and subscribe from this browser, over WebSocket.")}
      actions={
        connection && (
          <>
            <Health status="connected" />
            <Command forViewers label={t("Disconnect")} onClick={() => setConnection(undefined)} />
          </>
        )
      }
    >
      {connection ? (
        <Session connection={connection} record={add} />
      ) : (
        <Card title={t("Connection")}>
          <Loaded stale query={listeners}>
            {(all) => (
              <>
                {!addressOf(all) && (
                  <Banner tone="warn">
                    {t("This node has no WebSocket listener.")}{" "}
                    <Link to="/listeners">
                      <u>{t("Listeners")}</u>
                    </Link>
                  </Banner>
                )}
                <Form
                  verb={t("Connect")}
                  submit={connect}
                  initial={{ address: addressOf(all), clientId }}
                  fields={[
                    { name: "address", label: "URL", required: true },
                    { name: "clientId", label: t("Client ID") },
                    { name: "username", label: t("Username") },
                    { name: "password", label: t("Password"), kind: "password" },
                  ]}
                />
              </>
            )}
          </Loaded>
        </Card>
      )}
      <Card flush title={t("Messages")}>
        <Table
          rows={items}
          empty={t("No messages.")}
          columns={[
            [t("Time"), (row) => time(row.at).slice(11)],
            [t("Direction"), (row) => <Tags items={[row.isSent ? t("Sent") : t("Received")]} />],
            [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
            ["QoS", (row) => row.qos],
            [t("Payload"), (row) => <Mono>{row.payload}</Mono>, "wrap"],
          ]}
        />
      </Card>
    </Page>
  );
}
