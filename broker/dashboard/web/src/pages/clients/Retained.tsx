import { api } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Delete } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { fromBase64, payloadText, time } from "../../ui/format";
import { Card, CodeBlock, Facts, Page } from "../../ui/layout";
import { usePaging } from "../../ui/paging";
import { Empty, Loaded } from "../../ui/states";
import { TopicTree } from "./TopicTree";

const TOPICS_PER_PAGE = 1000;

function Message({ topic, deleted }: { topic: string; deleted: () => void }) {
  const params = { path: { topic } };
  return (
    <Card
      title={topic}
      actions={
        <Delete name={topic} run={() => api.DELETE("/mqtt/retainer/message/{topic}", { params }).then(deleted)} />
      }
    >
      <Loaded query={useGet("/mqtt/retainer/message/{topic}", params)}>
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
  const filters = useFilters("topic");
  const [selected, select] = useParam("selected");
  const { byCursor, pager } = usePaging(filters);
  const messages = useGet(
    "/mqtt/retainer/messages",
    { query: { ...filters, ...byCursor, limit: TOPICS_PER_PAGE } },
    { keep: true },
  );
  return (
    <Page
      title={t("Retained messages")}
      about={t("The last retained message of each topic, for the whole cluster.")}
      actions={<Filter name="topic" label={t("Topic filter")} />}
    >
      <div className="columns top">
        <Card flush>
          <Loaded query={messages}>
            {({ data }) =>
              data.length === 0 ? (
                <Empty>{t("No messages.")}</Empty>
              ) : (
                <div className="body tree">
                  <TopicTree topics={data.map(({ topic }) => topic).sort()} selected={selected} select={select} />
                </div>
              )
            }
          </Loaded>
          {pager(messages)}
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
