import { RotateCcw } from "lucide-react";
import { api, type Schemas } from "../../api/client";
import { LIVE, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, confirm, Delete, IconCommand } from "../../ui/controls";
import { count, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { QueryTable } from "../../ui/Table";

const PATH = "/mqtt/topic_metrics";

const add = () =>
  openForm<Schemas["CountedTopic"]>(t("Add topic"), {
    single: true,
    fields: [{ name: "topic", label: t("Topic filter"), required: true }],
    submit: (body) => api.POST(PATH, { body }),
  });

export function TopicMetrics() {
  return (
    <Page
      title={t("Topic metrics")}
      about={t("Count the messages that match a topic filter.")}
      actions={<Add label={t("Add topic")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useGet(PATH, {}, { every: LIVE })}
          empty={t("No topic is counted.")}
          columns={[
            [t("Topic filter"), (row) => <Mono>{row.topic}</Mono>],
            [t("In"), (row) => count(row.metrics["messages.in.count"]), "number"],
            [t("Out"), (row) => count(row.metrics["messages.out.count"]), "number"],
            [
              t("In by QoS 0 / 1 / 2"),
              (row) => [0, 1, 2].map((qos) => count(row.metrics[`messages.qos${qos}.in.count`])).join(" / "),
              "number",
            ],
            [t("Since"), (row) => time(row.reset_time ?? row.create_time)],
          ]}
          controls={({ topic }) => (
            <>
              <IconCommand
                label={t("Reset")}
                icon={<RotateCcw />}
                onClick={() =>
                  confirm(t("Reset"), t("Reset the counters of {name}?", { name: topic }), () =>
                    api.PUT(PATH, { body: { action: "reset", topic } }),
                  )
                }
              />
              <Delete
                name={topic}
                run={() => api.DELETE("/mqtt/topic_metrics/{topic}", { params: { path: { topic } } })}
              />
            </>
          )}
        />
      </Card>
    </Page>
  );
}
