import { expect, test } from "vitest";
import { latencyBound, parseScrape, shardLoad } from "./prometheus";

const scrape = (fast: number, slow: number, all: number, at: number) =>
  parseScrape(
    `# HELP skein_shard_up x
skein_delivery_seconds_bucket{le="0.001"} ${fast}
skein_delivery_seconds_bucket{le="0.5"} ${slow}
skein_delivery_seconds_bucket{le="+Inf"} ${all}
skein_delivery_seconds_count ${all}
skein_shard_up{shard="0"} 1
skein_shard_turn_seconds_sum{shard="0"} ${all / 200}
skein_shard_messages_received_total{shard="0"} ${all}`,
    at,
  );

test("percentiles cover only the time between two scrapes", () => {
  const [before, now] = [scrape(1000, 1000, 1000, 0), scrape(1060, 1099, 1100, 2000)];
  expect([0.5, 0.99, 0.999].map((quantile) => latencyBound(quantile, now, before))).toEqual([1, 500, Infinity]);
  expect(latencyBound(0.5, now, now)).toBeUndefined();
  expect(shardLoad(now, before)).toMatchObject([{ shard: "0", isHealthy: true, received: 50, busy: 25 }]);
});
