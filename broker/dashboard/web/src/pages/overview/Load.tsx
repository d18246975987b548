import { Progress } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { stream, url } from "../../api/client";
import { queries } from "../../api/queries";
import { t } from "../../locale/translate";
import { Filter, useParam } from "../../ui/filters";
import { count, duration, NONE } from "../../ui/format";
import { Card, Status } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { latencyBound, parseScrape, shardLoad, type Scrape } from "./prometheus";

const INTERVAL = 5000;
const WINDOW = 60_000;

/** The newest scrape, and the oldest of the last minute. */
function useScrapes(node: string) {
  return useQuery({
    queryKey: ["scrapes", node],
    refetchInterval: INTERVAL,
    queryFn: async () => {
      const now = parseScrape(
        await (await stream(`/prometheus/stats${node && url`?node=${node}`}`)).text(),
        Date.now(),
      );
      const earlier = (queries.getQueryData<{ all: Scrape[] }>(["scrapes", node])?.all ?? []).filter(
        ({ at }) => now.at - at <= WINDOW,
      );
      return { now, before: earlier[0], all: [...earlier, now] };
    },
  });
}

function bound(milliseconds?: number) {
  if (milliseconds === undefined) return NONE;
  return milliseconds === Infinity ? "> 10 s" : `≤ ${duration(milliseconds)}`;
}

/** The figures of one node: the one that serves the page, or one of the `others`. */
export function Load({ others }: { others: string[] }) {
  const scrapes = useScrapes(useParam("node")[0]);
  return (
    <div className="columns">
      <Card
        flush
        title={t("Delivery latency")}
        actions={<span className="legend">{t("From receipt to the subscriber's connection")}</span>}
      >
        <Loaded query={scrapes}>
          {({ now, before }) => (
            <dl className="figures" style={{ marginTop: -8 }}>
              {[50, 99, 99.9].map((percent) => (
                <div key={percent}>
                  <dt>p{percent}</dt>
                  <dd style={{ fontSize: "1.25rem" }}>{bound(latencyBound(percent / 100, now, before))}</dd>
                </div>
              ))}
            </dl>
          )}
        </Loaded>
      </Card>
      <Card
        flush
        title={t("Load per shard")}
        actions={others.length > 0 && <Filter name="node" label={t("This node")} options={others} />}
      >
        <Loaded query={scrapes}>
          {({ now, before }) => (
            <Table
              rows={shardLoad(now, before)}
              empty={t("No data yet.")}
              columns={[
                [
                  t("Shard"),
                  (row) => (
                    <Status tone={row.isHealthy ? "good" : "bad"}>
                      {row.shard} {!row.isHealthy && t("Overloaded")}
                    </Status>
                  ),
                ],
                [
                  t("Busy"),
                  ({ busy }) => (
                    <div className="row">
                      <Progress w={70} size="sm" aria-label={t("Busy")} value={busy ?? 0} />
                      {busy === undefined ? NONE : `${busy}%`}
                    </div>
                  ),
                ],
                [t("Connections"), (row) => count(row.connections), "number"],
                [t("In/s"), (row) => count(row.received), "number"],
                [t("Out/s"), (row) => count(row.sent), "number"],
              ]}
            />
          )}
        </Loaded>
      </Card>
    </div>
  );
}
