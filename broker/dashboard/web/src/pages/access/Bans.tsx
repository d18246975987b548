import { Upload } from "lucide-react";
import { api, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, Delete } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { count, time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { approve } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { Names, openImport } from "./importing";

const kinds = (): Record<string, string> => ({
  clientid: t("Client ID"),
  username: t("Username"),
  peerhost: t("IP address"),
  peerhost_net: t("Network"),
  clientid_re: t("Client ID pattern"),
  username_re: t("Username pattern"),
});

export function addBan(who?: string) {
  openForm<Schemas["BanView"]>(t("Add ban"), {
    initial: { who },
    fields: [
      { name: "as", label: t("Type"), options: Object.entries(kinds()).map(([value, label]) => ({ value, label })) },
      { name: "who", label: t("Value"), required: true },
      { name: "until", label: t("Expires at"), kind: "time", help: t("Empty: never.") },
      { name: "reason", label: t("Reason") },
    ],
    submit: async (body) => {
      const found = await api.GET("/banned", { params: { query: { who: body.who } } });
      const old = found.data?.data.find(({ as }) => as === body.as);
      if (old) await approve(t("Replace"), t("{name} is already banned. Replace that ban?", { name: old.who }));
      await api.POST("/banned", { body });
    },
  });
}

const importBans = () =>
  openImport(t("JSON or CSV with as and who, and optionally until and reason."), async (post) => {
    const { bans, warnings } = await post<Schemas["BanFile"]>("/banned/preview");
    const body = [...new Map(bans.map((ban) => [`${ban.as} ${ban.who}`, ban])).values()];
    const names = body.map(({ as, who, until }) => `${kinds()[as] ?? as} ${who}${until ? ` → ${time(until)}` : ""}`);
    return {
      summary: (
        <>
          <Names title={t("Bans: {n}", { n: count(body.length) })} names={names} />
          {t("Banned clients are disconnected at once.")} {t("A ban replaces an earlier one of the same value.")}
        </>
      ),
      warnings,
      batches: [{ size: body.length, send: () => api.POST("/banned/bulk", { body }) }],
    };
  });

export function Bans() {
  const [search] = useParam("search");
  const { byNumber, pager } = usePaging(search);
  const bans = useGet("/banned", { query: { ...byNumber, like_who: search || undefined } }, { keep: true });
  return (
    <Page
      title={t("Bans")}
      about={t("A banned client cannot connect to any node.")}
      actions={
        <>
          <Filter name="search" label={t("Search")} />
          <Command label={t("Import")} icon={<Upload />} onClick={importBans} />
          <Add label={t("Add ban")} onClick={() => addBan()} />
        </>
      }
    >
      <Card flush>
        <Loaded query={bans}>
          {({ data }) => (
            <Table
              rows={data}
              empty={search ? t("Nothing matches.") : t("No bans.")}
              columns={[
                [t("Value"), (row) => <Mono>{row.who}</Mono>],
                [t("Type"), (row) => kinds()[row.as] ?? row.as],
                [t("Reason"), (row) => row.reason, "wrap"],
                [t("Banned by"), (row) => row.by],
                [t("Expires at"), (row) => time(row.until)],
              ]}
              controls={({ as, who }) => (
                <Delete name={who} run={() => api.DELETE("/banned/{as}/{who}", { params: { path: { as, who } } })} />
              )}
            />
          )}
        </Loaded>
        {pager(bans)}
      </Card>
    </Page>
  );
}
