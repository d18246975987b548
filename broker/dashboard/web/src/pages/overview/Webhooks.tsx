import { ifMatch, send, staleError, url, type Json, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, Delete, Edit, Toggle } from "../../ui/controls";
import { count, time } from "../../ui/format";
import { Card, Mono, Status } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

type Webhook = Schemas["Webhook"];

const services = (): Record<string, string> => ({
  slack: "Slack",
  teams: "Microsoft Teams",
  dingtalk: t("DingTalk"),
  feishu: t("Feishu or Lark"),
  wecom: t("WeCom"),
  generic: t("Generic JSON"),
});
const severities = (): Record<string, string> => ({ warning: t("Warning"), critical: t("Critical") });
const options = (labels: Record<string, string>) => Object.entries(labels).map(([value, label]) => ({ value, label }));
const isSigned = (preset: unknown) => preset === "dingtalk" || preset === "feishu";
const pathOf = ({ name }: Webhook) => url`/alarms/webhooks/${name}`;

async function edit(name: string) {
  const all = await send<Webhook[]>("GET", "/alarms/webhooks");
  const former = all.find((webhook) => webhook.name === name);
  if (!former) throw staleError();
  configure(former, all);
}

function configure(former?: Webhook, basis?: Webhook[]) {
  const secret: Field = {
    name: "signing_secret",
    label: t("Signing secret"),
    kind: "password",
    help: t("Only if the bot checks signatures."),
  };
  openForm(former?.name ?? t("Add webhook"), {
    single: true,
    initial: former,
    select: (all: Webhook[]) => all.find(({ name }) => name === former?.name),
    fields: ({ preset }) => [
      { name: "name", label: t("Name"), required: true, fixed: former !== undefined },
      { name: "preset", label: t("Service"), options: options(services()) },
      { name: "url", label: t("Webhook URL"), required: true, help: t("It is a secret, and is not shown again.") },
      ...(isSigned(preset) ? [secret] : []),
      { name: "severity", label: t("Minimum severity"), options: options(severities()) },
    ],
    submit: ({ name, preset, url, severity, signing_secret = "" }: Json) => {
      const body = { name, preset, url, severity, signing_secret: isSigned(preset) ? signing_secret : "" };
      return former ? send("PUT", pathOf(former), body, ifMatch(basis)) : send("POST", "/alarms/webhooks", body);
    },
  });
}

function delivery({ error, last_success_at }: Webhook) {
  if (!error && !last_success_at) return <Status tone="muted">{t("Nothing sent yet")}</Status>;
  return (
    <>
      <Status tone={error ? "bad" : "good"}>{error ? t("Failed") : t("Delivered")}</Status>
      <div className="muted">{error ?? time(last_success_at ?? "")}</div>
    </>
  );
}

export function Webhooks() {
  const webhooks = useGet("/alarms/webhooks", {}, { every: SLOW });
  return (
    <Card flush title={t("Webhooks")} actions={<Add label={t("Add webhook")} onClick={() => configure()} />}>
      <QueryTable
        stacked
        query={webhooks}
        empty={t("Add a webhook to get alarms in your chat.")}
        columns={[
          [t("Name"), (row) => <Mono>{row.name}</Mono>],
          [t("Last message from this node"), delivery, "wrap"],
          [t("Service"), (row) => services()[row.preset]],
          [t("Minimum severity"), (row) => severities()[row.severity]],
          [t("Queued"), (row) => count(row.queued), "number"],
          [t("Dropped"), (row) => count(row.dropped), "number"],
          [
            t("Enabled"),
            (row) => <Toggle name={row.name} on={row.enable} set={(enable) => send("PUT", pathOf(row), { enable })} />,
          ],
        ]}
        controls={(row) => (
          <>
            <Command
              label={t("Test")}
              onClick={() =>
                perform(() => send("POST", `${pathOf(row)}/test`), t("The webhook accepted the test message."))
              }
            />
            <Edit onClick={() => perform(() => edit(row.name))} />
            <Delete name={row.name} run={() => send("DELETE", pathOf(row))} />
          </>
        )}
      />
    </Card>
  );
}
