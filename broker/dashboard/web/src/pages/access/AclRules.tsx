import { useQuery } from "@tanstack/react-query";
import { ArrowUp, Download, Trash2, Upload } from "lucide-react";
import { ApiError, download, find, ifMatch, readUnchanged, send, url, type Schemas } from "../../api/client";
import { useDocument, useGet } from "../../api/queries";
import { relocate } from "../../forms/edits";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { keyword, keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Command, Edit, IconCommand } from "../../ui/controls";
import { Filter, useFilters, useTabs } from "../../ui/filters";
import { plain } from "../../ui/format";
import { Banner, Card, Mono, Page, Status, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { placeholderHelp } from "./backends";
import { setEnabled } from "./Chain";
import { ClientIdWarning } from "./ClientIdWarning";
import { approveChange, sourceChain, SOURCES } from "./impact";
import { openImport } from "./importing";
import { ShadowedRule } from "./Shadowed";

type Rule = Schemas["RuleRecord"];
type Owner = Schemas["OwnRules"];

const DATABASE = "/authorization/sources/built_in_database";
const RULES = `${DATABASE}/rules`;

const ruleFields = (): Field[] => [
  { name: "permission", label: t("Permission"), options: keywords("allow", "deny") },
  { name: "action", label: t("Operation"), options: keywords("all", "publish", "subscribe") },
  {
    name: "topic",
    label: t("Topic filter"),
    required: true,
    placeholder: "devices/${username}/#",
    help: placeholderHelp(),
  },
];

const trustsClientId = ({ permission, topic }: Rule) => permission === "allow" && topic.includes("${clientid}");
const databaseIn = (list?: Schemas["SourcesView"]) => list?.sources.find(({ type }) => type === "built_in_database");
const readDatabase = async () => databaseIn(await send("GET", SOURCES));
const pathOf = (kind: string, name = "") => `${RULES}/${kind}${kind === "all" ? "" : url`/${name}`}`;

/** Rules are staged, and the source is added last: an empty or disabled one would refuse everything. */
async function enableDatabase(list?: Schemas["SourcesView"]) {
  const [kind, database] = [sourceChain(list?.sources), databaseIn(list)];
  if (database) return setEnabled(kind, database, true);
  const settings = { type: "built_in_database" };
  await kind.review({ settings }, 1);
  await send("POST", SOURCES, settings);
}

const importRules = () =>
  openImport(t("JSON or CSV. It replaces the rules of each user or client that it names."), async (post, _, file) => {
    const database = await readDatabase();
    // Read as UTF-8, a file in UTF-16 starts with replacement characters and has NUL characters.
    const start = (await file.slice(0, 4096).text()).replaceAll("\0", "");
    const type = /^[\s\uFFFD]*[[{]/.test(start) ? "application/json" : "text/csv";
    const run = (isDryRun: boolean) =>
      post<Schemas["ImportedRules"]>(`${DATABASE}/import_rules`, { dry_run: String(isDryRun), staged: "true" }, type);
    const { total, added, removed, warnings = [] } = await run(true);
    if (database?.enable) warnings.push(t("The rules apply at once, also to connected clients."));
    return {
      summary: t("Rules added: {added}. Rules removed: {removed}.", { added, removed }),
      warnings,
      batches: [{ size: total, send: () => run(false) }],
    };
  });

function addRule(kind: string) {
  const key = kind === "users" ? "username" : "clientid";
  const who: Field[] =
    kind === "all" ? [] : [{ name: "who", label: kind === "users" ? t("Username") : t("Client ID"), required: true }];
  openForm<Rule & { who?: string }>(t("Add rule"), {
    single: true,
    fields: [...who, ...ruleFields()],
    submit: async ({ who, ...rule }) => {
      const database = await readDatabase();
      // A further rule that allows cannot cut anything off.
      if (database?.enable && rule.permission === "deny") {
        const old = await find<Owner>(pathOf(kind, who));
        await approveChange({ rules: [{ [key]: who, rules: [...(old?.rules ?? []), rule] }] });
      }
      await send(
        "POST",
        `${RULES}/${kind}?existing=extend&staged=true`,
        kind === "all" ? { rules: [rule] } : [{ [key]: who, rules: [rule] }],
      );
    },
  });
}

function RuleTable({ kind }: { kind: string }) {
  const { search } = useFilters("search");
  const {
    byCursor: { cursor },
    pager,
  } = usePaging([kind, search]);
  const like = search ? url`&like_${kind === "users" ? "username" : "clientid"}=${search}` : "";
  const query = kind === "all" ? "" : `?limit=${PAGE_SIZE}${like}${cursor ? url`&cursor=${cursor}` : ""}`;
  const list = useDocument<Partial<Schemas["RulesPage"] & Owner>>(`${RULES}/${kind}${query}`);
  const meta = list.data?.meta;
  const shown = list.data?.rules ?? list.data?.data?.flatMap(({ rules }) => rules) ?? [];
  const nameOf = (owner: Owner) => owner.username ?? owner.clientid;
  const replace = async (owner: Owner, rules: Rule[], { deleted, draft }: { deleted?: Rule; draft?: object } = {}) => {
    const change = { rules: [{ ...owner, rules }] };
    if (deleted)
      await approveChange(change, t("Delete {name}? This cannot be undone.", { name: deleted.topic }), t("Delete"));
    else if ((await readDatabase())?.enable) await approveChange(change);
    const path = pathOf(kind, nameOf(owner) ?? "");
    const headers = ifMatch(await readUnchanged<Owner>(path, owner.rules, (current) => current.rules, draft));
    if (rules.length === 0) return send("DELETE", path, undefined, headers);
    return kind === "all"
      ? send("POST", `${path}?existing=replace&staged=true`, { rules }, headers)
      : send("PUT", `${path}?staged=true`, { ...owner, rules }, headers);
  };
  /** The edit applies to the current list, in which other rules may have changed. */
  function edit(owner: Owner, index: number) {
    const initial = { ...owner.rules[index] };
    openForm<Rule>(t("Edit"), {
      single: true,
      fields: ruleFields(),
      initial,
      select: () => initial,
      submit: async (changed, draft) => {
        const rules = (await find<Owner>(pathOf(kind, nameOf(owner) ?? "")))?.rules ?? [];
        const at = relocate(owner.rules, index, rules);
        if (at === undefined)
          throw new ApiError(
            412,
            t(
              "Someone else has changed or deleted this rule. Nothing was saved. Close this form to see the current rules.",
            ),
          );
        return replace(owner, rules.with(at, changed), { draft });
      },
    });
  }
  const conditions = (rule: Rule) =>
    Object.entries(rule)
      .filter(([key]) => !["permission", "action", "topic"].includes(key))
      .map(([key, value]) => `${key}=${plain(value)}`)
      .filter((text) => !["qos=[0,1,2]", "retain=all"].includes(text));
  return (
    <>
      {shown.some(trustsClientId) && (
        <div className="body">
          <ClientIdWarning />
        </div>
      )}
      <Loaded query={list}>
        {({ data, rules = [] }) => (
          <Table
            empty={search && kind !== "all" ? t("Nothing matches.") : t("No rules.")}
            rows={(data ?? [{ rules }]).flatMap((owner: Owner) =>
              owner.rules.map((rule, index) => ({ owner, rule, index })),
            )}
            columns={[
              [t("Applies to"), ({ owner }) => nameOf(owner) ?? t("Everyone")],
              [
                t("Permission"),
                ({ rule }) => (
                  <Status tone={rule.permission === "allow" ? "good" : "bad"}>{keyword(rule.permission)}</Status>
                ),
              ],
              [t("Operation"), ({ rule }) => keyword(rule.action)],
              [t("Topic filter"), ({ rule }) => <Mono>{rule.topic}</Mono>],
              [
                t("Conditions"),
                ({ owner, rule, index }) => (
                  <>
                    <Tags items={conditions(rule)} />
                    <ShadowedRule kind={kind} owner={owner} index={index} />
                  </>
                ),
                "wrap",
              ],
            ]}
            controls={({ owner, rule, index }) => (
              <>
                <IconCommand
                  label={t("Move up")}
                  icon={<ArrowUp />}
                  disabled={index === 0}
                  onClick={() =>
                    perform(() => replace(owner, owner.rules.toSpliced(index, 1).toSpliced(index - 1, 0, rule)))
                  }
                />
                <Edit onClick={() => edit(owner, index)} />
                <IconCommand
                  label={t("Delete")}
                  icon={<Trash2 />}
                  onClick={() =>
                    perform(() => replace(owner, owner.rules.toSpliced(index, 1), { deleted: rule }), t("Done"))
                  }
                />
              </>
            )}
          />
        )}
      </Loaded>
      {pager({ data: meta && { meta }, isPlaceholderData: false })}
    </>
  );
}

async function firstKindWithRules() {
  for (const kind of ["users", "clients"])
    if ((await find<Schemas["RulesPage"]>(`${RULES}/${kind}?limit=1`))?.data.length) return kind;
  return (await find<Owner>(pathOf("all")))?.rules.length ? "all" : "users";
}

export function AclRules() {
  // It is read once per visit, so that an edit does not switch the tab. The page itself reports a failing API.
  const initial = useQuery({
    queryKey: ["first ACL tab"],
    queryFn: () => firstKindWithRules().catch(() => "users"),
    staleTime: "static",
    gcTime: 0,
  });
  return <Loaded query={initial}>{(kind) => <RulesPage initial={kind} />}</Loaded>;
}

function RulesPage({ initial }: { initial: string }) {
  const [kind, tabs] = useTabs(
    { users: t("By username"), clients: t("By client ID"), all: t("Everyone") },
    "tab",
    initial,
  );
  const sources = useGet("/authorization/sources");
  const database = databaseIn(sources.data);
  return (
    <Page
      title={t("ACL rules")}
      about={t("Rules of the built-in database. The first that matches decides.")}
      actions={
        <>
          <Command label={t("Import")} icon={<Upload />} onClick={importRules} />
          <Command
            forViewers
            label={t("Export")}
            icon={<Download />}
            onClick={() => perform(() => download(`${DATABASE}/export_rules`, "rules.json"))}
          />
          <Add label={t("Add rule")} onClick={() => addRule(kind)} />
        </>
      }
    >
      {sources.data && !database?.enable && (
        <Banner tone="warn">
          <div className="row">
            <span className="grow">
              {t("These rules are not in effect. Add all that your clients need, then enable them.")}
            </span>
            <Command
              label={t("Enable the rules")}
              onClick={() => perform(() => enableDatabase(sources.data), t("Saved"))}
            />
          </div>
        </Banner>
      )}
      <div className="row">
        {tabs}
        {kind !== "all" && <Filter name="search" label={t("Search")} />}
      </div>
      <Card flush>
        <Loaded query={sources}>{() => <RuleTable kind={kind} />}</Loaded>
      </Card>
    </Page>
  );
}
