/** Latency percentiles and shard load, from two scrapes of the broker's Prometheus metrics. */

export interface Scrape {
  at: number;
  samples: Map<string, number>;
}

export function parseScrape(text: string, at: number): Scrape {
  const lines = text.matchAll(/^(skein_(?:delivery|shard)_\S+) (\S+)$/gm);
  return { at, samples: new Map([...lines].map(([, name = "", value]) => [name, Number(value)])) };
}

/** How much a counter has grown; all of it after a restart. */
function growth(name: string, now: Scrape, before?: Scrape) {
  const value = now.samples.get(name) ?? 0;
  const earlier = before?.samples.get(name) ?? 0;
  return value >= earlier ? value - earlier : value;
}

/** The upper bound, in milliseconds, of the histogram bucket that holds a quantile of the deliveries. */
export function latencyBound(quantile: number, now: Scrape, before?: Scrape): number | undefined {
  const total = growth("skein_delivery_seconds_count", now, before);
  if (total === 0) return undefined;
  for (const name of now.samples.keys()) {
    const bound = /^skein_delivery_seconds_bucket\{le="([\d.]+)"/.exec(name)?.[1];
    if (bound && growth(name, now, before) >= quantile * total) return Number(bound) * 1000;
  }
  return Infinity;
}

export function shardLoad(now: Scrape, before?: Scrape) {
  const shards = [...now.samples.keys()].flatMap((name) => /^skein_shard_up\{shard="(\d+)"/.exec(name)?.[1] ?? []);
  return shards.map((shard) => {
    const metric = (name: string) => `skein_shard_${name}{shard="${shard}"}`;
    const rate = (name: string) => before && (growth(metric(name), now, before) * 1000) / (now.at - before.at);
    const busy = rate("turn_seconds_sum");
    return {
      shard,
      /** The percentage of the time in which its event loop was not idle. */
      busy: busy === undefined ? undefined : Math.min(100, Math.round(100 * busy)),
      isHealthy: now.samples.get(metric("up")) === 1 && !now.samples.get(metric("overloaded")),
      connections: now.samples.get(metric("connections")) ?? 0,
      received: rate("messages_received_total"),
      sent: rate("messages_sent_total"),
    };
  });
}
