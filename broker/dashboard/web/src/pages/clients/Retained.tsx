import { useQuery } from "@tanstack/react-query";
import { api, readPages } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Delete } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { count, fromBase64, payloadText, time } from "../../ui/format";
import { Banner, Card, CodeBlock, Facts, Page } from "../../ui/layout";
import { Empty, Loaded } from "../../ui/states";
import { TopicTree } from "./TopicTree";

const TOPICS_MAX = 50_000;

async function readTopics(topic: string) {
  const { rows, isComplete } = await readPages<{ topic: string }>(
    "/mqtt/retainer/messages",
    TOPICS_MAX,
    topic ? { topic } : {},
  );
  return { topics: rows.map(({ topic }) => topic).sort(), isComplete };
}

function Message({ topic, deleted }: { topic: string; deleted: () => void }) {
  const message = useGet("/mqtt/retainer/message/{topic}", { path: { topic } });
  return (
    <Card
      title={topic}
      actions={
        // As a filter, even the topic `..` can be deleted. A wildcard from the address must never get there.
        !/[+#]/.test(topic) && (
          <Delete
            name={topic}
            run={() => api.DELETE("/mqtt/retainer/messages", { params: { query: { topic } } }).then(deleted)}
          />
        )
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
            <CodeBlock>{payloadText(fromBase64(message.payload ?? ""))}</CodeBlock>
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function Retained() {
  const { topic = "" } = useFilters("topic");
  // The broker applies a topic filter; any other text is searched for here.
  const [filter, text] = /[+#]/.test(topic) ? [topic, ""] : ["", topic];
  const [selected, select] = useParam("selected");
  const messages = useQuery({
    queryKey: ["retained", filter],
    queryFn: () => readTopics(filter),
    refetchOnWindowFocus: false,
  });
  const topics = messages.data?.topics.filter((name) => name.includes(text)) ?? [];
  return (
    <Page
      title={t("Retained messages")}
      about={t("The last retained message of each topic, for the whole cluster.")}
      actions={<Filter name="topic" label={t("Text or topic filter")} />}
    >
      {messages.data?.isComplete === false && (
        <Banner tone="warn">
          {t(
            "The tree, its counts and the text search cover only the first {n} topics. Enter a topic filter, such as site/#.",
            { n: count(messages.data.topics.length) },
          )}
        </Banner>
      )}
      <div className="columns top">
        <Card flush>
          <Loaded query={messages}>
            {() =>
              topics.length === 0 ? (
                <Empty>{topic ? t("Nothing matches.") : t("No messages.")}</Empty>
              ) : (
                <div className="body tree">
                  <TopicTree key={topic} topics={topics} selected={selected} select={select} />
                </div>
              )
            }
          </Loaded>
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
