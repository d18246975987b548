import { ArrowUp } from "lucide-react";
import { Link } from "react-router";
import { send, url, type Schemas } from "../../api/client";
import { useDocument, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { keyword, keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Delete, Edit, IconCommand } from "../../ui/controls";
import { useTabs } from "../../ui/filters";
import { plain } from "../../ui/format";
import { Card, Mono, Page, Status, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { Empty, Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";
import { aclImpact, approveImpact, DefaultAllowWarning } from "./impact";

type Rule = Schemas["RuleRecord"];
type Owner = Schemas["OwnRules"];

const RULES = "/authorization/sources/built_in_database/rules";

const ruleFields = (): Field[] => [
  { name: "permission", label: t("Permission"), options: keywords("allow", "deny") },
  { name: "action", label: t("Operation"), options: keywords("all", "publish", "subscribe") },
  { name: "topic", label: t("Topic filter"), required: true, placeholder: "devices/${clientid}/#" },
];

/** A rule for everyone can cut off every client. */
const review = (kind: string) => approveImpact(kind === "all" ? aclImpact(1, 1) : undefined);

function addRule(kind: string) {
  const key = kind === "users" ? "username" : "clientid";
  const who: Field[] =
    kind === "all" ? [] : [{ name: "who", label: kind === "users" ? t("Username") : t("Client ID"), required: true }];
  openForm<Rule & { who?: string }>(t("Add rule"), {
    single: true,
    fields: [...who, ...ruleFields()],
    submit: async ({ who, ...rule }) => {
      if (rule.permission === "deny") await review(kind);
      await send(
        "POST",
        `${RULES}/${kind}?existing=extend`,
        kind === "all" ? { rules: [rule] } : [{ [key]: who, rules: [rule] }],
      );
    },
  });
}

function RuleTable({ kind }: { kind: string }) {
  const {
    byCursor: { cursor },
    pager,
  } = usePaging(kind);
  const query = kind === "all" ? "" : `?limit=${PAGE_SIZE}${cursor ? url`&cursor=${cursor}` : ""}`;
  const list = useDocument<Partial<Schemas["RulesPage"] & Owner>>(`${RULES}/${kind}${query}`);
  const meta = list.data?.meta;
  const nameOf = (owner: Owner) => owner.username ?? owner.clientid;
  const replace = async (owner: Owner, rules: Rule[]) => {
    await review(kind);
    const path = `${RULES}/${kind}${kind === "all" ? "" : url`/${nameOf(owner) ?? ""}`}`;
    if (rules.length === 0) return send("DELETE", path);
    return kind === "all"
      ? send("POST", `${path}?existing=replace`, { rules })
      : send("PUT", path, { ...owner, rules });
  };
  const conditions = (rule: Rule) =>
    Object.entries(rule)
      .filter(([key]) => !["permission", "action", "topic"].includes(key))
      .map(([key, value]) => `${key}=${plain(value)}`)
      .filter((text) => !["qos=[0,1,2]", "retain=all"].includes(text));
  return (
    <>
      <Loaded query={list}>
        {({ data, rules = [] }) => (
          <Table
            empty={t("No rules.")}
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
              [t("Conditions"), ({ rule }) => <Tags items={conditions(rule)} />],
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
                <Edit
                  onClick={() =>
                    openForm<Rule>(t("Edit"), {
                      single: true,
                      fields: ruleFields(),
                      initial: rule,
                      submit: (changed) => replace(owner, owner.rules.with(index, changed)),
                    })
                  }
                />
                <Delete name={rule.topic} run={() => replace(owner, owner.rules.toSpliced(index, 1))} />
              </>
            )}
          />
        )}
      </Loaded>
      {pager({ data: meta && { meta }, isPlaceholderData: false })}
    </>
  );
}

export function AclRules() {
  const [kind, tabs] = useTabs({ users: t("By username"), clients: t("By client ID"), all: t("Everyone") });
  const sources = useGet("/authorization/sources");
  const exists = sources.data?.sources.some(({ type, enable }) => enable && type === "built_in_database");
  return (
    <Page
      title={t("ACL rules")}
      about={t("Rules of the built-in database. The first that matches decides.")}
      actions={
        exists && (
          <>
            {tabs}
            <Add label={t("Add rule")} onClick={() => addRule(kind)} />
          </>
        )
      }
    >
      <DefaultAllowWarning />
      <Card flush>
        <Loaded query={sources}>
          {() =>
            exists ? (
              <RuleTable kind={kind} />
            ) : (
              <Empty>
                <Link to="/authorization">{t("Add or enable the built-in database as an ACL source first.")}</Link>
              </Empty>
            )
          }
        </Loaded>
      </Card>
    </Page>
  );
}
