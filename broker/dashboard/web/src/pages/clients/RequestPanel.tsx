/** Sends a command to a client, and shows its reply or follows it. */
import { useEffect, useRef, useState } from "react";
import { api, type Schemas } from "../../api/client";
import { LIVE, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { Form } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { duration, time, toBase64 } from "../../ui/format";
import { Banner, Card, Facts, Mono } from "../../ui/layout";
import { Payload } from "../../ui/Payload";
import { Empty, Loaded } from "../../ui/states";

const fields = (topic: string | undefined, isMqtt3: boolean, isQueued: boolean): Field[] => [
  { name: "topic", label: t("Topic"), required: true, initial: topic, help: t("The device must subscribe to it.") },
  {
    name: "response_topic",
    label: t("Response topic"),
    required: isMqtt3,
    help: isMqtt3
      ? t("This client uses MQTT 3. Enter the topic on which it publishes its reply.")
      : t("Leave it empty if the device replies to the Response Topic of MQTT 5."),
  },
  { name: "payload", label: t("Payload"), kind: "code" },
  { name: "timeout", label: t("Timeout"), placeholder: "10s", advanced: true, fixed: isQueued },
  {
    name: "expiry",
    label: t("Wait for a sleeping device"),
    placeholder: "1d",
    advanced: true,
    help: t("The command stays queued this long, and you can follow and withdraw it."),
  },
  { name: "qos", label: "QoS", kind: "number", options: ["0", "1", "2"], initial: 1, advanced: true },
  {
    name: "correlation_field",
    label: t("Correlation field"),
    advanced: true,
    help: t("A JSON field that must be equal in the command and its reply."),
  },
];

/** Suggests only a topic with the client's ID as a level, because any other may reach the whole fleet. */
function useOwnTopic(clientid: string) {
  return useGet("/clients/{clientid}/subscriptions", { path: { clientid } })
    .data?.map(({ topic }) => topic)
    .find((topic) => !/^\$|[+#]/.test(topic) && topic.split("/").includes(clientid));
}

const Reply = ({ payload, payload_encoding }: Schemas["ReceivedMessage"]) => (
  <Payload base64={payload_encoding === "base64" ? payload : toBase64(payload)} />
);

const states = () => ({
  queued: t("Queued"),
  sent: t("Sent"),
  delivered: t("Delivered"),
  answered: t("Answered"),
  expired: t("Expired"),
  withdrawn: t("Withdrawn"),
  dropped: t("Dropped"),
});

function FollowedCommand({ id }: { id: string }) {
  const query = useGet("/request/{id}", { path: { id } }, { every: LIVE });
  const withdraw = () =>
    confirm(t("Withdraw"), t("Withdraw this message? The client will not get it."), () =>
      api.DELETE("/request/{id}", { params: { path: { id } } }),
    );
  return (
    <Loaded query={query}>
      {({ state, clientid, topic, expire_at, reply }) => (
        <>
          <Facts
            items={[
              [t("Status"), states()[state]],
              [t("Client ID"), clientid],
              [t("Topic"), <Mono>{topic}</Mono>],
              [t("Expires at"), time(expire_at)],
            ]}
          />
          {state === "queued" && (
            <div>
              <Command label={t("Withdraw")} onClick={withdraw} />
            </div>
          )}
          {reply && <Reply {...reply} />}
        </>
      )}
    </Loaded>
  );
}

export function RequestPanel({ clientid }: { clientid: string }) {
  const topic = useOwnTopic(clientid);
  const version = useGet("/clients/{clientid}", { path: { clientid } }).data?.proto_ver;
  const [reply, setReply] = useState<Schemas["ReplyMessage"]>();
  const [id, setId] = useParam("command");
  const waiting = useRef<AbortController>(null);
  useEffect(() => () => waiting.current?.abort(), []);
  async function request({ payload = "", ...command }: Schemas["RequestMessage"]) {
    setReply(undefined);
    waiting.current = new AbortController();
    // A queued command is not awaited, and the broker refuses a timeout for it.
    const body = { ...command, payload, ...(command.expiry && { clientid, timeout: undefined }) };
    const { data } = await api.POST("/request", { body, signal: waiting.current.signal });
    if (data && "id" in data) setId(data.id);
    else setReply(data);
  }
  return (
    <>
      <Card title={t("Send a command")}>
        <Form
          verb={t("Send and await reply")}
          submit={request}
          fields={({ expiry }) => fields(topic, version === 3 || version === 4, !!expiry)}
        />
        {reply && (
          <>
            <Banner tone="good">
              {t("Reply after {time} on {topic}", { time: duration(reply.elapsed_ms), topic: reply.topic })}
            </Banner>
            <Reply {...reply} />
          </>
        )}
      </Card>
      <Card title={t("Follow a command")} actions={<Filter name="command" label={t("Command ID")} />}>
        {id ? (
          <FollowedCommand key={id} id={id} />
        ) : (
          <Empty>{t("Send a command that waits for a sleeping device, or enter its ID.")}</Empty>
        )}
      </Card>
    </>
  );
}
