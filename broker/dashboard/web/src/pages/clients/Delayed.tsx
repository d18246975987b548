import { Eye } from "lucide-react";
import { api, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Delete, IconCommand } from "../../ui/controls";
import { fromBase64, payloadText, time } from "../../ui/format";
import { Card, CodeBlock, Mono, Page } from "../../ui/layout";
import { openDialog } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";

const ONE = "/mqtt/delayed/messages/{node}/{msgid}";
const paramsOf = ({ node, msgid }: Schemas["DelayedMessage"]) => ({ path: { node, msgid } });

const Payload = ({ of }: { of: Schemas["DelayedMessage"] }) => (
  <Loaded query={useGet(ONE, paramsOf(of))}>
    {({ payload }) => <CodeBlock>{payloadText(fromBase64(payload ?? ""))}</CodeBlock>}
  </Loaded>
);

export function Delayed() {
  const { byCursor, pager } = usePaging();
  const messages = useGet("/mqtt/delayed/messages", { query: byCursor }, { every: SLOW });
  return (
    <Page
      title={t("Delayed messages")}
      about={t("Messages published to $delayed/SECONDS/TOPIC wait here until they are due.")}
    >
      <Card flush>
        <QueryTable
          query={messages}
          empty={t("No messages.")}
          columns={[
            [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
            ["QoS", (row) => row.qos],
            [t("Published at"), (row) => time(row.publish_at)],
            [t("Due at"), (row) => time(row.expected_at)],
          ]}
          controls={(row) => (
            <>
              <IconCommand
                forViewers
                label={t("Payload")}
                icon={<Eye />}
                onClick={() => openDialog(row.topic, <Payload of={row} />)}
              />
              <Delete name={row.topic} run={() => api.DELETE(ONE, { params: paramsOf(row) })} />
            </>
          )}
        />
        {pager(messages)}
      </Card>
    </Page>
  );
}
