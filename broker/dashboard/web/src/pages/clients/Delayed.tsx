import { Eye, Trash2 } from "lucide-react";
import { api, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Command, confirm, Delete, IconCommand } from "../../ui/controls";
import { Filter, useFilters } from "../../ui/filters";
import { fromBase64, payloadText, time } from "../../ui/format";
import { Card, CodeBlock, Mono, Page } from "../../ui/layout";
import { openDialog } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";

const ALL = "/mqtt/delayed/messages";
const ONE = "/mqtt/delayed/messages/{node}/{msgid}";
const paramsOf = ({ node, msgid }: Schemas["DelayedMessage"]) => ({ path: { node, msgid } });

const Payload = ({ of }: { of: Schemas["DelayedMessage"] }) => (
  <Loaded query={useGet(ONE, paramsOf(of))}>
    {({ payload }) => <CodeBlock>{payloadText(fromBase64(payload ?? ""))}</CodeBlock>}
  </Loaded>
);

export function Delayed() {
  const filters = useFilters("topic", "clientid");
  const { byCursor, pager } = usePaging(filters);
  const messages = useGet(ALL, { query: { ...filters, ...byCursor } }, { every: SLOW });
  const conditions = [filters.topic, filters.clientid].filter(Boolean).join(", ");
  const deleteMatching = () =>
    confirm(
      t("Delete"),
      t("Delete all delayed messages that match {conditions}? This cannot be undone.", { conditions }),
      () => api.DELETE(ALL, { params: { query: filters } }),
    );
  return (
    <Page
      title={t("Delayed messages")}
      about={t("Messages published to $delayed/SECONDS/TOPIC wait here until they are due.")}
      actions={
        <>
          <Filter name="topic" label={t("Topic filter")} />
          <Filter name="clientid" label={t("Publisher's client ID")} />
          <Command label={t("Delete matching")} icon={<Trash2 />} disabled={!conditions} onClick={deleteMatching} />
        </>
      }
    >
      <Card flush>
        <QueryTable
          query={messages}
          empty={conditions ? t("Nothing matches.") : t("No messages.")}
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
