/** What the live topic tree remembers of the broker's samples. */
import type { Schemas } from "../../api/client";
import { fromBase64, parseJson, utf8 } from "../../ui/format";

/** Beyond this, the topics that have been silent longest are forgotten. */
export const TOPICS_MAX = 5000;
/** Rates are averages over this many samples of each node, one a second. */
const WINDOW = 10;
const FIELDS_MAX = 100;

/** The last message; `count` is the total since the topic was first seen. */
export type Topic = Schemas["TopicActivity"] & { time: Schemas["TopicSample"]["time"] };

export interface Activity {
  topics: ReadonlyMap<string, Topic>;
  /** The latest samples of each node. */
  windows: ReadonlyMap<string, { intervalMs: number; missed: number; counts: [string, number][] }[]>;
  hasEvicted: boolean;
}

export const NO_ACTIVITY: Activity = { topics: new Map(), windows: new Map(), hasEvicted: false };

export function withSample(
  before: Activity,
  { node, time, interval_ms, missed, topics: seen }: Schemas["TopicSample"],
): Activity {
  const topics = new Map(before.topics);
  for (const last of seen) {
    const count = last.count + (topics.get(last.topic)?.count ?? 0);
    // A map keeps the order of insertion.
    topics.delete(last.topic);
    topics.set(last.topic, { ...last, count, time });
  }
  const evicted = [...topics.keys()].slice(0, -TOPICS_MAX);
  for (const topic of evicted) topics.delete(topic);
  const counts = seen.map(({ topic, count }): [string, number] => [topic, count]);
  const window = [...(before.windows.get(node) ?? []), { intervalMs: interval_ms, missed, counts }].slice(-WINDOW);
  return {
    topics,
    windows: new Map(before.windows).set(node, window),
    hasEvicted: before.hasEvicted || evicted.length > 0,
  };
}

/** Messages per second by topic, summed over the nodes. */
export function ratesOf({ windows }: Activity) {
  const rates = new Map<string, number>();
  for (const window of windows.values()) {
    const seconds =
      Math.max(
        1,
        window.reduce((sum, { intervalMs }) => sum + intervalMs, 0),
      ) / 1000;
    for (const [topic, count] of window.flatMap(({ counts }) => counts))
      rates.set(topic, (rates.get(topic) ?? 0) + count / seconds);
  }
  return rates;
}

/** Undefined if the payload is binary or truncated. */
export function wholeText({ payload, payload_size }: Topic) {
  const bytes = fromBase64(payload);
  return bytes.length < payload_size ? undefined : utf8(bytes);
}

/** The numbers in a JSON payload, by paths such as `payload.room.temperature`. */
export function numericFields(text?: string) {
  const fields = new Map<string, number>();
  const pending: [string, unknown][] = [["payload", parseJson(text)]];
  for (const [path, value] of pending) {
    if (typeof value === "number" && Number.isFinite(value) && fields.size < FIELDS_MAX) fields.set(path, value);
    else if (value && typeof value === "object")
      for (const [key, inner] of Object.entries(value)) pending.push([`${path}.${key}`, inner]);
  }
  return fields;
}
