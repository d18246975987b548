import { NativeSelect } from "@mantine/core";
import { useDocumentVisibility } from "@mantine/hooks";
import { Pause, Play } from "lucide-react";
import { useEffect, useState } from "react";
import { useNavigate } from "react-router";
import { ApiError, messageOf, url, type Schemas } from "../../api/client";
import { readLines } from "../../api/lines";
import { useDownNodes } from "../../api/queries";
import { language, t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { count, NONE, time } from "../../ui/format";
import { Banner, Card, Facts, Page } from "../../ui/layout";
import { Payload, payloadPreview } from "../../ui/Payload";
import { Empty } from "../../ui/states";
import { Branch, Leaf, LEVEL_ROWS, More, startsOpen, type Selection } from "../../ui/Tree";
import { ClientLink } from "../clients/ClientLink";
import { Chart } from "../overview/Chart";
import { NO_ACTIVITY, numericFields, ratesOf, TOPICS_MAX, wholeText, withSample, type Topic } from "./topics";

const RECONNECT_MS = 3000;
const POINTS_MAX = 600;

/** The stream is open only while someone can see it. */
function useActivity(filter: string, isPaused: boolean) {
  const [activity, setActivity] = useState(NO_ACTIVITY);
  const [failure, setFailure] = useState<string>();
  const [attempt, setAttempt] = useState(0);
  // A tab that is opened in the background starts hidden, without an event.
  const isWatched = useDocumentVisibility() === "visible" && !document.hidden && !isPaused;
  // A node that returns is part only of a new stream.
  const down = useDownNodes().join();
  useEffect(() => {
    if (!isWatched) return;
    const abort = new AbortController();
    let timer: ReturnType<typeof setTimeout>;
    const forgetRates = () => setActivity((old) => ({ ...old, windows: new Map() }));
    const take = (samples: Schemas["TopicSample"][]) => {
      setFailure(undefined);
      setActivity((old) => samples.reduce(withSample, old));
    };
    const end = (error?: unknown) => {
      if (abort.signal.aborted) return;
      forgetRates();
      const isRefused = error instanceof ApiError && [400, 403].includes(error.status);
      if (error)
        setFailure(
          isRefused
            ? error.message
            : t("The stream was interrupted. Reconnecting: {reason}", { reason: messageOf(error) }),
        );
      if (!isRefused) timer = setTimeout(() => setAttempt(attempt + 1), RECONNECT_MS);
    };
    readLines(url`/watch/topics?topic=${filter}`, abort.signal, take).then(end, end);
    return () => {
      abort.abort();
      clearTimeout(timer);
      forgetRates();
    };
  }, [filter, isWatched, down, attempt]);
  return { activity, failure };
}

interface LevelProps extends Selection {
  prefix: string;
  topics: Topic[];
  rateOf: (topics: Topic[]) => string;
}

const collator = new Intl.Collator(undefined, { numeric: true });

function Level({ prefix, topics, ...props }: LevelProps) {
  const [shown, setShown] = useState(LEVEL_ROWS);
  // By the topic of a leaf, or the prefix of a branch.
  const rows = new Map<string, Topic[]>();
  for (const last of topics) {
    const path = last.topic.slice(0, last.topic.indexOf("/", prefix.length) + 1 || undefined);
    if (!rows.has(path)) rows.set(path, []);
    rows.get(path)?.push(last);
  }
  return (
    <>
      {[...rows]
        .sort(([a], [b]) => collator.compare(a, b))
        .slice(0, shown)
        .map(([path, below]) => {
          const rate = <span className="rate">{props.rateOf(below)}</span>;
          return path !== prefix && path.endsWith("/") ? (
            <Branch
              key={path}
              name={path.slice(prefix.length, -1)}
              note={
                <>
                  <span className="tag">{count(below.length)}</span>
                  {rate}
                </>
              }
              startsOpen={startsOpen(topics.length, prefix) || props.selected.startsWith(path)}
            >
              <Level prefix={path} topics={below} {...props} />
            </Branch>
          ) : (
            <Leaf key={path} topic={path} {...props}>
              <span className="grow clip mono muted">{payloadPreview(below[0]?.payload ?? "")}</span>
              {rate}
            </Leaf>
          );
        })}
      {rows.size > shown && <More onClick={() => setShown(shown * 2)} />}
    </>
  );
}

const reading = (value?: number | null) => value?.toLocaleString(language(), { maximumSignificantDigits: 15 }) ?? NONE;

function FieldChart({ last }: { last: Topic }) {
  const [points, setPoints] = useState<{ at: number; fields: Map<string, number> }[]>([]);
  const [chosen, choose] = useState<string>();
  useEffect(() => {
    const point = { at: new Date(last.time).getTime() / 1000, fields: numericFields(wholeText(last)) };
    // The samples of different nodes can arrive out of order.
    if (point.fields.size > 0) setPoints((old) => [...old, point].slice(-POINTS_MAX).sort((a, b) => a.at - b.at));
  }, [last]);
  const names = [...(points.at(-1)?.fields.keys() ?? [])];
  const field = chosen ?? names[0];
  if (field === undefined) return null;
  return (
    <Chart
      title={t("Chart")}
      reading={reading}
      times={points.map(({ at }) => at)}
      series={[["", points.map(({ fields }) => fields.get(field) ?? null)]]}
      actions={
        <NativeSelect
          size="xs"
          maw={240}
          aria-label={t("Numeric field")}
          data={[...new Set([...names, field])]}
          value={field}
          onChange={(event) => choose(event.target.value)}
        />
      }
    />
  );
}

function LastMessage({ last, rate }: { last: Topic; rate: string }) {
  const navigate = useNavigate();
  const { topic, clientid } = last;
  const sample = { topic, clientid, payload: wholeText(last) ?? "" };
  return (
    <div className="stack">
      <Card
        title={topic}
        actions={<Command label={t("Create rule")} onClick={() => navigate("/rules/editor", { state: sample })} />}
      >
        <Facts
          items={[
            [t("Messages seen"), `${count(last.count)} (${rate})`],
            [t("Published at"), time(last.time)],
            [t("Client ID"), <ClientLink id={clientid} />],
            ["QoS", last.qos],
            [t("Retain"), last.retain ? t("Yes") : t("No")],
          ]}
        />
        <Payload base64={last.payload} size={last.payload_size} />
      </Card>
      <FieldChart last={last} />
    </div>
  );
}

function Explorer({ filter, isPaused }: { filter: string; isPaused: boolean }) {
  const { activity, failure } = useActivity(filter, isPaused);
  const [search] = useParam("search");
  const [selected, select] = useParam("selected");
  const isLive = activity.windows.size > 0;
  const rates = ratesOf(activity);
  const rateOf = (topics: Topic[]) =>
    isLive ? `${count(topics.reduce((sum, { topic }) => sum + (rates.get(topic) ?? 0), 0))}/s` : NONE;
  const topics = [...activity.topics.values()].filter(({ topic }) =>
    topic.toLowerCase().includes(search.toLowerCase()),
  );
  const last = activity.topics.get(selected);
  const idle = isPaused || failure ? t("Stopped") : isLive ? t("Waiting for a client to publish.") : t("Connecting");
  return (
    <>
      {failure && <Banner tone="bad">{failure}</Banner>}
      {[...activity.windows.values()].flat().some(({ missed }) => missed > 0) && (
        <Banner tone="warn">
          {t("The traffic is sampled, so rates are lower bounds. Narrow the topic filter to see all of it.")}
        </Banner>
      )}
      {activity.hasEvicted && (
        <Banner tone="warn">{t("Only the {n} most recent topics are kept.", { n: count(TOPICS_MAX) })}</Banner>
      )}
      <div className="columns top">
        <Card flush>
          {topics.length === 0 ? (
            <Empty>{activity.topics.size > 0 ? t("Nothing matches.") : idle}</Empty>
          ) : (
            <div className="body tree">
              <Level key={search} prefix="" topics={topics} rateOf={rateOf} selected={selected} select={select} />
            </div>
          )}
        </Card>
        {last ? (
          <LastMessage key={selected} last={last} rate={rateOf([last])} />
        ) : (
          <Card>
            <Empty>{t("Select a topic to see its message.")}</Empty>
          </Card>
        )}
      </div>
    </>
  );
}

export function LiveTopics() {
  const { filter = "#" } = useFilters("filter");
  const [isPaused, setPaused] = useState(false);
  return (
    <Page
      title={t("Live topics")}
      about={t("What clients publish while this page is open, on all nodes. Denied messages are included.")}
      actions={
        <Command
          forViewers
          label={isPaused ? t("Resume") : t("Pause")}
          icon={isPaused ? <Play /> : <Pause />}
          onClick={() => setPaused(!isPaused)}
        />
      }
    >
      <div className="filters">
        <Filter name="filter" label={t("Topic filter")} />
        <Filter name="search" label={t("Search")} />
      </div>
      <Explorer key={filter} filter={filter} isPaused={isPaused} />
    </Page>
  );
}
