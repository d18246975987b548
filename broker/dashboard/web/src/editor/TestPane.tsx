/** Runs statements on a sample event, or on a captured message. No action is run. */
import { Button } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";
import { messageOf, send, url, type Json, type Schemas } from "../api/client";
import { readLines } from "../api/lines";
import { testSql, useEvents } from "../api/rules";
import type { Field } from "../forms/fields";
import { Form } from "../forms/Form";
import { t } from "../locale/translate";
import { plain, pretty } from "../ui/format";
import { Banner, CodeBlock } from "../ui/layout";
import { CAPTURE_BYTES, capturedMessage, publisherColumns } from "./capture";
import { RenderedAction } from "./RenderedAction";

const CAPTURE_SECONDS = 60;

/** The first item of FROM, for a sample that matches it. */
const firstSource = (sql = "") => /\bfrom\s+["']([^"']+)/i.exec(sql)?.[1] ?? "t/#";
/** An event has two spellings, such as `$events/client/connected` and `$events/client_connected`. */
const spelling = (topic: string) =>
  topic.replace("$events/", "").replace("/", "_").replace("message_delivery", "delivery");

function useCapture(filter: string, captured: (message: Json) => void) {
  const [abort, setAbort] = useState<AbortController>();
  const [failure, setFailure] = useState<string>();
  useEffect(() => () => abort?.abort(), [abort]);
  function start() {
    const own = new AbortController();
    setAbort(own);
    setFailure(undefined);
    const take = (packets: Schemas["SeenPacket"][]) => {
      const packet = packets.find(({ from, topic }) => from === "client" && topic);
      if (!packet) return;
      const message = capturedMessage(packet);
      own.abort();
      setAbort(undefined);
      void publisherColumns(packet.clientid).then((publisher) => {
        captured({ ...message, username: "", ...publisher });
        if (!publisher)
          setFailure(t("The publisher's session was not found, so its username and attributes are missing."));
      });
    };
    const end = (message: string) => {
      if (own.signal.aborted) return;
      setFailure(message);
      setAbort(undefined);
    };
    readLines(
      url`/watch?topic=${filter}&payload=true&payload_limit=${CAPTURE_BYTES}&duration=${CAPTURE_SECONDS}`,
      own.signal,
      take,
    ).then(
      () => end(t("No message has arrived.")),
      (error: unknown) => end(messageOf(error)),
    );
  }
  return { isWaiting: abort !== undefined, failure, toggle: abort ? () => setAbort(undefined) : start };
}

interface Outcome {
  subject: string;
  results: PromiseSettledResult<unknown>[];
  rendered?: Schemas["RenderedAction"][];
}

interface Props {
  statements: string[];
  /** The actions of the first statement. */
  actions?: unknown[];
  sample?: Json;
}

export function TestPane({ statements, actions = [], sample }: Props) {
  const source = firstSource(statements[0]);
  const isEvent = /^\$(events|bridges)\//.test(source);
  const event = useEvents().find(({ event }) => spelling(event) === spelling(source));
  const isSource = source.startsWith("$bridges/");
  const eventType = isSource ? source : event?.event_type;
  // The broker knows the columns of each type of source.
  const sourceSample = useQuery({
    queryKey: ["sample", source],
    queryFn: () => testSql(`SELECT * FROM "${source}"`, { event_type: source }),
    enabled: isSource,
    // Another sample would replace what the user has typed.
    staleTime: "static",
  }).data;
  const sampleColumns = sourceSample ?? event?.test_columns ?? {};
  const [captured, setCaptured] = useState(sample);
  const capture = useCapture(source, setCaptured);
  // A result is shown only beside the statements, actions and message that gave it.
  const subject = plain([statements, actions, captured]);
  const [last, setLast] = useState<Outcome>();
  const { results = [], rendered = [] } = last?.subject === subject ? last : {};
  const fields: Field[] = isEvent
    ? [{ name: "columns", label: source, kind: "json", initial: sampleColumns }]
    : [
        { name: "topic", label: t("Topic"), required: true, initial: source.replace(/[+#]/g, "1") },
        { name: "clientid", label: t("Client ID"), initial: "sensor-1" },
        { name: "username", label: t("Username"), initial: captured ? undefined : "alice" },
        captured?.payload_base64
          ? { name: "payload_base64", label: t("Payload in Base64"), kind: "code" }
          : { name: "payload", label: t("Payload"), kind: "code", initial: '{"temperature": 31.5}' },
      ];
  async function run({ columns, username, ...message }: { columns?: Json; username?: string }) {
    const context = isEvent
      ? { ...columns, event_type: eventType }
      : // Without a username, the broker would put in that of its sample.
        { ...message, username: username || null, event_type: "message_publish" };
    const outputs = await Promise.allSettled(statements.map((sql) => testSql(sql, context)));
    setLast({ subject, results: outputs });
    if (actions.length > 0 && outputs[0]?.status === "fulfilled" && outputs[0].value !== undefined) {
      const request = { sql: statements[0], context, actions };
      setLast({ subject, results: outputs, rendered: await send("POST", "/rule_test/actions", request) });
    }
  }
  return (
    <>
      {!source.startsWith("$") && (
        <div>
          <Button variant="light" size="xs" onClick={capture.toggle}>
            {capture.isWaiting ? t("Waiting for a message. Click to stop.") : t("Capture a live message")}
          </Button>
        </div>
      )}
      {capture.failure && <Banner tone="warn">{capture.failure}</Banner>}
      <Form
        key={plain(captured ?? sampleColumns)}
        fields={fields}
        initial={captured}
        submit={run}
        verb={t("Run test")}
      />
      {results.map((result, index) => (
        <div key={index} className="stack" style={{ gap: 4 }}>
          {results.length > 1 && (
            <pre className="muted" style={{ margin: 0, whiteSpace: "pre-wrap" }}>
              {statements[index]}
            </pre>
          )}
          {result.status === "rejected" ? (
            <Banner tone="bad">{messageOf(result.reason)}</Banner>
          ) : result.value === undefined ? (
            <Banner tone="warn">{t("No output: FROM or WHERE does not match.")}</Banner>
          ) : (
            <CodeBlock>{pretty(result.value)}</CodeBlock>
          )}
        </div>
      ))}
      {rendered.map((action, index) => (
        <RenderedAction key={index} {...action} />
      ))}
    </>
  );
}
