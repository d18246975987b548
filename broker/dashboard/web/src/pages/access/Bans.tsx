import { api, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Delete } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { time } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { approve } from "../../ui/overlays";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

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
      const old = (await api.GET("/banned")).data?.data.find(({ as, who }) => as === body.as && who === body.who);
      if (old) await approve(t("Replace"), t("{name} is already banned. Replace that ban?", { name: old.who }));
      await api.POST("/banned", { body });
    },
  });
}

export function Bans() {
  const [search] = useParam("search");
  const bans = useGet("/banned");
  const {
    byNumber: { page },
    pager,
  } = usePaging(search);
  const matching = bans.data?.data.filter(({ who }) => who.includes(search)) ?? [];
  return (
    <Page
      title={t("Bans")}
      about={t("A banned client cannot connect to any node.")}
      actions={
        <>
          <Filter name="search" label={t("Search")} />
          <Add label={t("Add ban")} onClick={() => addBan()} />
        </>
      }
    >
      <Card flush>
        <Loaded query={bans}>
          {() => (
            <Table
              rows={matching.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE)}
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
        {pager({ data: { meta: { hasnext: matching.length > page * PAGE_SIZE } }, isPlaceholderData: false })}
      </Card>
    </Page>
  );
}
