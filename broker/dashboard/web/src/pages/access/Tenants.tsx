import { Eye, Trash2 } from "lucide-react";
import { Link } from "react-router";
import { api, find, ifMatch, send, url, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { session } from "../../api/session";
import { manualLink } from "../../app/help";
import { FieldError } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Edit, IconCommand } from "../../ui/controls";
import { bytes, count } from "../../ui/format";
import { Banner, Card, Facts, Page, Status } from "../../ui/layout";
import { approve, openDialog, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";
import { RemovalCounts } from "../clients/remove";

type Tenant = Schemas["TenantView"];
type Usage = Schemas["TenantUsage"];

/** The usual limits of a plan. */
const usualLimits = () => ({
  max_connections: t("Maximum connections"),
  max_sessions: t("Maximum sessions"),
  messages_rate: t("Rate of messages in"),
  bytes_rate: t("Rate of bytes in"),
  max_retained_messages: t("Maximum retained messages"),
  max_delayed_messages: t("Maximum delayed messages"),
});

const limitLabels = (): Record<string, string> => ({
  ...usualLimits(),
  max_subscriptions: t("Maximum subscriptions"),
  max_waiting_bytes: t("Maximum queued bytes"),
  max_retained_bytes: t("Maximum retained bytes"),
  max_conn_rate: t("Rate of connections"),
  max_conn_burst: t("Burst of connections"),
  messages_burst: t("Burst of messages in"),
  bytes_burst: t("Burst of bytes in"),
  subscribes_rate: t("Rate of SUBSCRIBE packets"),
  subscribes_burst: t("Burst of SUBSCRIBE packets"),
  delivery_messages_rate: t("Rate of messages out"),
  delivery_messages_burst: t("Burst of messages out"),
  delivery_bytes_rate: t("Rate of bytes out"),
  delivery_bytes_burst: t("Burst of bytes out"),
});

const read = (name: string) => send<Tenant>("GET", url`/tenants/${name}`);

const refusals = (usage: Usage) => usage.connections_refused + usage.subscriptions_refused + usage.messages_refused;

function UsageFacts({ usage }: { usage: Usage }) {
  return (
    <Facts
      items={[
        [t("Connections"), count(usage.connections)],
        [t("Sessions"), count(usage.sessions)],
        [t("Subscriptions"), count(usage.subscriptions)],
        [t("Queued bytes"), bytes(usage.queued_bytes)],
        [t("Retained messages"), `${count(usage.retained_messages)} (${bytes(usage.retained_bytes)})`],
        [t("Delayed messages"), count(usage.delayed_messages)],
        [t("Messages in"), `${count(usage.messages_received)} (${bytes(usage.bytes_received)})`],
        [t("Messages out"), `${count(usage.messages_sent)} (${bytes(usage.bytes_sent)})`],
        [t("Refused connections"), count(usage.connections_refused)],
        [t("Refused subscriptions"), count(usage.subscriptions_refused)],
        [t("Refused messages"), count(usage.messages_refused)],
      ]}
    />
  );
}

function Details({ usage, effective_limits }: Tenant) {
  const labels = limitLabels();
  return (
    <>
      <UsageFacts usage={usage} />
      <Facts items={Object.entries(effective_limits ?? {}).map(([key, value]) => [labels[key] ?? key, value])} />
    </>
  );
}

const show = async (name: string) => openDialog(name, <Details {...await read(name)} />);

function OwnTenant({ name }: { name: string }) {
  const tenant = useGet("/tenants/{name}", { path: { name } }, { every: SLOW });
  return (
    <Page title={t("Usage")}>
      <Card title={name}>
        <Loaded query={tenant}>{(data) => <Details {...data} />}</Loaded>
      </Card>
    </Page>
  );
}

function edit(tenant?: Tenant) {
  const [labels, usual] = [limitLabels(), usualLimits()];
  const keys = Object.keys(labels);
  openForm<{ name: string; description?: string; limits?: Record<string, string> }>(tenant?.name ?? t("Add tenant"), {
    intro: t("An empty limit has the default of the section tenants. Write rates as 100/s, and sizes as 10MB."),
    initial: tenant,
    fields: [
      { name: "name", label: t("Name"), required: true, fixed: !!tenant },
      { name: "description", label: t("Description") },
      ...Object.entries(labels).map(([key, label]) => ({
        name: `limits.${key}`,
        label,
        advanced: !(key in usual),
        placeholder: tenant?.limits[key] ? undefined : tenant?.effective_limits?.[key],
      })),
    ],
    submit: async ({ name, description = "", limits = {} }) => {
      if (!tenant && (await find(url`/tenants/${name}`)))
        throw new FieldError("name", t("This tenant exists already."));
      const body = { description, limits: Object.fromEntries(keys.map((key) => [key, limits[key] ?? null])) };
      await send("PUT", url`/tenants/${name}`, body, ifMatch(tenant));
    },
  });
}

async function remove(name: string) {
  const preview = await send<Schemas["RemovedTenant"]>("DELETE", url`/tenants/${name}?dry_run=true`);
  const { messages_received, messages_sent, bytes_received, bytes_sent } = preview.usage;
  await approve(
    t("Remove"),
    <>
      <p>{t("Remove {name} with all of this? It cannot be undone, and its clients are refused.", { name })}</p>
      <RemovalCounts
        report={preview.removed}
        more={[
          [t("API keys"), count(preview.api_keys)],
          [t("Messages in"), `${count(messages_received)} (${bytes(bytes_received)})`],
          [t("Messages out"), `${count(messages_sent)} (${bytes(bytes_sent)})`],
        ]}
      />
    </>,
  );
  await api.DELETE("/tenants/{name}", { params: { path: { name } } });
}

export function Tenants() {
  const own = session.useValue()?.tenant;
  return own ? <OwnTenant name={own} /> : <AllTenants />;
}

function AllTenants() {
  const { byCursor, pager } = usePaging();
  const tenants = useGet("/tenants", { query: byCursor }, { every: SLOW, keep: true });
  const isolated = tenants.data?.isolated;
  return (
    <Page
      title={t("Tenants")}
      about={t("Customers with their own client IDs, topics and limits. Usage is summed over all nodes.")}
      actions={isolated && <Add label={t("Add tenant")} onClick={() => edit()} />}
    >
      {isolated === false && (
        <Banner tone="warn">
          {t("Tenants are not isolated.")} <Link to={manualLink("guide/tenants.md")}>{t("Set up tenants.")}</Link>
        </Banner>
      )}
      <Card flush>
        <QueryTable
          query={tenants}
          empty={t("No tenants.")}
          columns={[
            [
              t("Tenant"),
              ({ name, removing }) => (
                <>
                  {name} {removing && <Status tone="bad">{t("Removal incomplete")}</Status>}
                </>
              ),
            ],
            [t("Description"), (row) => row.description, "wrap"],
            [t("Connections"), ({ usage }) => count(usage.connections), "number"],
            [t("Sessions"), ({ usage }) => count(usage.sessions), "number"],
            [t("Messages in"), ({ usage }) => count(usage.messages_received), "number"],
            [t("Messages out"), ({ usage }) => count(usage.messages_sent), "number"],
            [t("Bytes"), ({ usage }) => bytes(usage.bytes_received + usage.bytes_sent), "number"],
            [t("Queued bytes"), ({ usage }) => bytes(usage.queued_bytes), "number"],
            [t("Refusals"), ({ usage }) => count(refusals(usage)), "number"],
          ]}
          controls={({ name }) => (
            <>
              <IconCommand forViewers label={t("Details")} icon={<Eye />} onClick={() => perform(() => show(name))} />
              <Edit onClick={() => perform(() => read(name).then(edit))} />
              <IconCommand
                label={t("Remove")}
                icon={<Trash2 />}
                onClick={() => perform(() => remove(name), t("Done"))}
              />
            </>
          )}
        />
        {pager(tenants)}
      </Card>
    </Page>
  );
}
