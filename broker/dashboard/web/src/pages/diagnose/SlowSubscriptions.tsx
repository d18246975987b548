import { api, ifMatch, send, type Json } from "../../api/client";
import { SLOW, useDocument, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { duration, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { QueryTable } from "../../ui/Table";
import { ClientLink } from "../clients/ClientLink";

const SETTINGS = "/slow_subscriptions/settings";

export function SlowSubscriptions() {
  const settings = useDocument<Json>(SETTINGS).data;
  const configure = () =>
    openForm(t("Settings"), {
      single: true,
      initial: settings,
      submit: (body) => send("PUT", SETTINGS, body, ifMatch(settings)),
      fields: [
        { name: "enable", label: t("Record slow deliveries"), kind: "switch" },
        { name: "threshold", label: t("Threshold") },
        { name: "expire_interval", label: t("Keep records for") },
        { name: "top_k_num", label: t("Maximum records"), kind: "number" },
      ],
    });
  return (
    <Page
      title={t("Slow subscriptions")}
      about={t("The subscribers whose messages take longest.")}
      actions={
        <>
          <Command
            label={t("Clear")}
            onClick={() => confirm(t("Clear"), t("Delete all records?"), () => api.DELETE("/slow_subscriptions"))}
          />
          <Command label={t("Settings")} disabled={!settings} onClick={configure} />
        </>
      }
    >
      <Card flush>
        <QueryTable
          query={useGet("/slow_subscriptions", {}, { every: SLOW })}
          empty={
            settings?.enable === false
              ? t("Slow deliveries are not recorded. Turn that on in the settings.")
              : t("No subscriber is slow.")
          }
          columns={[
            [t("Client ID"), (row) => <ClientLink id={row.clientid} />],
            [t("Topic"), (row) => <Mono>{row.topic}</Mono>],
            [t("Status"), (row) => row.state],
            [t("Duration"), (row) => duration(row.timespan), "number"],
            [t("Time"), (row) => time(row.last_update_time)],
          ]}
        />
      </Card>
    </Page>
  );
}
