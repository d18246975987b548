import { send, url } from "../../api/client";
import { useDocument, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { keyword, keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Delete, Toggle } from "../../ui/controls";
import { time } from "../../ui/format";
import { Banner, Card, CodeBlock, Mono, Page, Tags } from "../../ui/layout";
import { openDialog } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

interface Key {
  name: string;
  api_key: string;
  api_secret?: string;
  desc: string;
  enable: boolean;
  role: string;
  scopes?: string[];
  tenant?: string;
  expired: boolean;
  expired_at: string;
}

function showSecret({ name, api_key, api_secret = "" }: Key) {
  openDialog(
    name,
    <>
      <Banner tone="warn">{t("Copy the key and its secret now. The secret is not shown again.")}</Banner>
      <CodeBlock>{`${api_key}:${api_secret}`}</CodeBlock>
    </>,
  );
}

export function ApiKeys() {
  const scopes = useGet("/api_key_scopes").data?.map(({ name }) => name) ?? [];
  const add = () =>
    openForm(t("Add API key"), {
      fields: [
        { name: "name", label: t("Name"), required: true },
        { name: "role", label: t("Role"), options: keywords("viewer", "publisher", "administrator") },
        {
          name: "tenant",
          label: t("Tenant"),
          help: t("Confines the key to this isolated tenant. Empty: the whole broker."),
        },
        { name: "desc", label: t("Description") },
        { name: "expired_at", label: t("Expires at"), kind: "time", help: t("Empty: never.") },
        {
          name: "scopes",
          label: t("Scopes"),
          kind: "list",
          wide: true,
          placeholder: t("All"),
          help: scopes.join(", "),
        },
      ],
      submit: (body) => send("POST", "/api_key", body),
      after: (key) => showSecret(key as Key),
    });
  return (
    <Page
      title={t("API keys")}
      about={t("Credentials for programs that use the REST API.")}
      actions={<Add label={t("Add API key")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useDocument<Key[]>("/api_key")}
          empty={t("No API keys.")}
          columns={[
            [t("Name"), (row) => <Mono>{row.name}</Mono>],
            [t("Role"), (row) => <Tags items={[keyword(row.role)]} />],
            [t("Tenant"), (row) => row.tenant],
            [t("Scopes"), (row) => row.scopes?.join(", ") ?? t("All"), "wrap"],
            [t("Description"), (row) => row.desc, "wrap"],
            [t("Expires at"), (row) => <span className={row.expired ? "bad" : undefined}>{time(row.expired_at)}</span>],
            [
              t("Enabled"),
              (row) => (
                <Toggle
                  name={row.name}
                  on={row.enable}
                  set={(enable) => send("PUT", url`/api_key/${row.name}`, { enable })}
                />
              ),
            ],
          ]}
          controls={({ name }) => <Delete name={name} run={() => send("DELETE", url`/api_key/${name}`)} />}
        />
      </Card>
    </Page>
  );
}
