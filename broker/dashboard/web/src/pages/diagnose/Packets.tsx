import { useDebouncedValue } from "@mantine/hooks";
import { NativeSelect } from "@mantine/core";
import { ArrowLeft, ArrowRight, Play, CircleStop } from "lucide-react";
import { useEffect, useState } from "react";
import { messageOf, url, type Schemas } from "../../api/client";
import { readLines } from "../../api/lines";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { bytes, time } from "../../ui/format";
import { Banner, Card, Mono, Page, Tags } from "../../ui/layout";
import { Table } from "../../ui/Table";
import { ClientLink } from "../clients/ClientLink";
import { RECENT_MAX, useRecent } from "./recent";
import { payloadOf, reasonCodes } from "./watched";

export const selectors = () => [
  { value: "topic", label: t("Topic filter") },
  { value: "clientid", label: t("Client ID") },
  { value: "ip_address", label: t("IP address") },
];

export function Packets() {
  const [by, setBy] = useParam("by", "topic");
  const [value] = useParam("value");
  const [isRunning, setRunning] = useState(false);
  const wanted = isRunning && value ? url`/watch?${by}=${value}&payload=true` : undefined;
  // The broker limits concurrent watches, so not every keystroke starts one.
  const [settled] = useDebouncedValue(wanted, 400);
  const watched = wanted && (settled ?? wanted);
  const [failure, setFailure] = useState<string>();
  const { items, add, clear } = useRecent<Schemas["SeenPacket"]>();
  useEffect(() => {
    if (!watched) return;
    const abort = new AbortController();
    const end = (error?: unknown) => {
      if (abort.signal.aborted) return;
      if (error) setFailure(messageOf(error));
      setRunning(false);
    };
    clear();
    readLines(watched, abort.signal, add).then(end, end);
    return () => abort.abort();
  }, [watched, add, clear]);
  const start = () => {
    setFailure(undefined);
    setRunning(true);
  };
  return (
    <Page
      title={t("Live packets")}
      about={t("MQTT packets as they come and go. The newest {n} are shown.", { n: RECENT_MAX })}
    >
      <div className="row">
        <NativeSelect
          aria-label={t("Type")}
          data={selectors()}
          value={by}
          onChange={(event) => setBy(event.target.value)}
        />
        <Filter name="value" label={t("Value")} />
        {watched ? (
          <Command forViewers label={t("Stop")} icon={<CircleStop />} onClick={() => setRunning(false)} />
        ) : (
          <Command forViewers primary label={t("Start")} icon={<Play />} disabled={!value} onClick={start} />
        )}
      </div>
      {failure && <Banner tone="bad">{failure}</Banner>}
      <Card flush>
        <Table
          rows={items}
          empty={watched ? t("Waiting for packets.") : t("Choose a topic filter, a client or an address, and start.")}
          columns={[
            [t("Time"), (row) => time(row.time).slice(11)],
            [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
            [
              t("Packet"),
              (row) => (
                <div className="row">
                  {row.from === "client" ? (
                    <ArrowRight aria-label={t("In")} className="good" />
                  ) : (
                    <ArrowLeft aria-label={t("Out")} className="muted" />
                  )}
                  <Tags items={[row.packet]} />
                  {!!row.missed && <span className="warn">{t("{n} missed", { n: row.missed })}</span>}
                </div>
              ),
            ],
            [t("Topic"), (row) => <Mono>{row.topic ?? row.topic_filters?.join(", ")}</Mono>],
            ["QoS", (row) => row.qos],
            [t("Reason code"), (row) => <Mono>{reasonCodes(row)}</Mono>],
            [t("Size"), (row) => bytes(row.size), "number"],
            [t("Payload"), (row) => <Mono>{payloadOf(row)}</Mono>],
          ]}
        />
      </Card>
    </Page>
  );
}
