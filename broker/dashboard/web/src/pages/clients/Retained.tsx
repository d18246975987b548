import { useInfiniteQuery } from "@tanstack/react-query";
import { api, send, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Delete } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { count, time } from "../../ui/format";
import { Banner, Card, Facts, Page } from "../../ui/layout";
import { Payload } from "../../ui/Payload";
import { Empty, Loaded } from "../../ui/states";
import { Branch, Leaf, LEVEL_ROWS, More, startsOpen, type Selection } from "../../ui/Tree";

/** One level of the tree. The broker counts and searches all topics below it. */
function Level({ prefix, isRoot, ...props }: Selection & { prefix: string; search: string; isRoot?: boolean }) {
  const { search, selected } = props;
  const query = { prefix, search, limit: String(LEVEL_ROWS) };
  const level = useInfiniteQuery({
    queryKey: ["retained", query],
    initialPageParam: {},
    queryFn: ({ pageParam }) =>
      send<Schemas["RetainedTree"]>("GET", `/mqtt/retainer/tree?${new URLSearchParams({ ...query, ...pageParam })}`),
    getNextPageParam: ({ cursor }) => (cursor == null ? undefined : { cursor }),
    refetchOnWindowFocus: false,
  });
  const pages = level.data?.pages ?? [];
  const rows = pages.flatMap(({ data }) => data);
  const isPartial = pages.some(({ partial }) => partial);
  const total = rows.reduce((sum, row) => sum + row.count, 0);
  return (
    <Loaded query={level}>
      {() => (
        <>
          {isPartial && (
            <Banner tone="warn">
              {t("The scan timed out. Topics may be missing, and the counts are lower bounds.")}
            </Banner>
          )}
          {isRoot && !isPartial && rows.length === 0 && (
            <Empty>{search || prefix ? t("Nothing matches.") : t("No messages.")}</Empty>
          )}
          {rows.map((row) => {
            const topic = prefix + row.name;
            const below = row.count - Number(row.retained);
            return (
              <div key={topic}>
                {row.retained && <Leaf topic={topic} {...props} />}
                {below > 0 && (
                  <Branch
                    name={row.name}
                    note={<span className="tag">{count(below)}</span>}
                    startsOpen={startsOpen(total, prefix) || selected.startsWith(`${topic}/`)}
                  >
                    <Level prefix={`${topic}/`} {...props} />
                  </Branch>
                )}
              </div>
            );
          })}
          {level.hasNextPage && <More onClick={level.fetchNextPage} />}
        </>
      )}
    </Loaded>
  );
}

function Message({ topic, deleted }: { topic: string; deleted: () => void }) {
  const message = useGet("/mqtt/retainer/message/{topic}", { path: { topic } });
  return (
    <Card
      title={topic}
      actions={
        <Delete
          name={topic}
          run={() => api.DELETE("/mqtt/retainer/message/{topic}", { params: { path: { topic } } }).then(deleted)}
        />
      }
    >
      <Loaded query={message}>
        {(message) => (
          <>
            <Facts
              items={[
                ["QoS", message.qos],
                [t("Published at"), time(message.publish_at)],
                [t("Expires at"), time(message.expire_at)],
              ]}
            />
            <Payload base64={message.payload ?? ""} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function Retained() {
  const { topic = "" } = useFilters("topic");
  const [prefix, search] = /(^|\/)#$/.test(topic) ? [topic.slice(0, -1), ""] : ["", topic];
  const [selected, select] = useParam("selected");

  return (
    <Page
      title={t("Retained messages")}
      about={t("The last retained message of each topic, for the whole cluster.")}
      actions={<Filter name="topic" label={t("Text, or prefix/#")} />}
    >
      <div className="columns top">
        <Card flush>
          <div className="body tree">
            {/[+#]/.test(prefix + search) ? (
              <Empty>
                {t("Enter part of a topic, or a prefix such as site/#. Other wildcards are not supported.")}
              </Empty>
            ) : (
              <Level isRoot key={topic} prefix={prefix} search={search} selected={selected} select={select} />
            )}
          </div>
        </Card>
        {selected ? (
          <Message topic={selected} deleted={() => select("")} />
        ) : (
          <Card>
            <Empty>{t("Select a topic to see its message.")}</Empty>
          </Card>
        )}
      </div>
    </Page>
  );
}
