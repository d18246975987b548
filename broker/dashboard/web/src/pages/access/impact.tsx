/** What a change of access control does to existing clients, shown before it is made. */
import { api, readPages, send, url, type Json, type Schemas } from "../../api/client";
import { useDocument, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { count } from "../../ui/format";
import { Banner, Facts, Mono } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { Table } from "../../ui/Table";

export const SOURCES = "/authorization/sources";
export const SETTINGS = "/authorization/settings";

/** Each subscription costs two requests. */
const CHECKED_MAX = 200;
const CONCURRENT = 5;
const EXAMPLES_MAX = 5;

/** The warning about a change of a chain, if it needs one, by the numbers of enabled entries before and after. */
export type Impact = (before: number, after: number) => Promise<string | undefined>;

const total = async (list: string) => (await send<{ meta: Schemas["PageMeta"] }>("GET", `/${list}?limit=1`)).meta.count;

export const defaultDecision = async () => (await send<Json>("GET", SETTINGS)).no_match;

export const authenticationImpact: Impact = async (before, after) => {
  if (after === 0)
    return before === 0
      ? undefined
      : t(
          "No authenticator is left. Passwords are no longer checked, and by default only clients on loopback can connect.",
        );
  const sessions = await total("clients");
  if (sessions === 0) return undefined;
  return t(
    "A client that the authenticators do not accept after this change cannot connect again. Sessions at risk: {n}.",
    { n: count(sessions) },
  );
};

export const aclImpact: Impact = async (before, after) => {
  if (after === 0)
    return before === 0
      ? undefined
      : t("No ACL source is left. Every client may then publish and subscribe to every topic.");
  const [sessions, subscriptions, decision] = await Promise.all([
    total("clients"),
    total("subscriptions"),
    defaultDecision(),
  ]);
  const isFirst = before === 0 && decision === "deny";
  if (sessions === 0 && !isFirst) return undefined;
  return [
    isFirst
      ? t("This is the first ACL source: everything that it does not allow is denied at once.")
      : t("The change applies to connected clients at once."),
    t("Sessions at risk: {sessions}. Subscriptions at risk: {subscriptions}.", {
      sessions: count(sessions),
      subscriptions: count(subscriptions),
    }),
    t("A revoked subscription does not come back until its client subscribes again."),
  ].join(" ");
};

/** Asks if there is a warning. */
export async function approveImpact(impact: ReturnType<Impact> | undefined) {
  const warning = await impact;
  if (warning) await approve(t("Apply"), <Banner tone="warn">{warning}</Banner>);
}

/** Whether the default decision is all that allows a subscription; undefined if that cannot be known. */
async function isUnmatched({ clientid, topic, qos }: Schemas["Subscription"]) {
  const client = await send<Schemas["Client"]>("GET", url`/clients/${clientid}`);
  if (!client.connected || client.mountpoint) return undefined;
  const query = {
    clientid,
    topic,
    qos,
    action: "subscribe" as const,
    username: client.username ?? undefined,
    peerhost: client.ip_address,
    listener: client.listener,
  };
  const { data } = await api.GET("/authorization/check", { params: { query } });
  return data?.result === "ask" ? undefined : data?.reason.includes("authorization.no_match");
}

/** Runs the existing subscriptions through the ACL, and asks before the default decision becomes `deny`. */
export async function approveDefaultDeny() {
  const [{ rows }, all] = await Promise.all([
    readPages<Schemas["Subscription"]>("/subscriptions", CHECKED_MAX),
    total("subscriptions"),
  ]);
  const verdicts: (boolean | undefined)[] = [];
  while (verdicts.length < rows.length) {
    const batch = rows.slice(verdicts.length, verdicts.length + CONCURRENT);
    verdicts.push(...(await Promise.all(batch.map((row) => isUnmatched(row).catch(() => undefined)))));
  }
  const revoked = rows.filter((_, index) => verdicts[index]);
  const checked = verdicts.filter((verdict) => verdict !== undefined).length;
  await approve(
    t("Deny by default"),
    <>
      <Facts
        items={[
          [t("Subscriptions that would be revoked"), count(revoked.length)],
          [t("Clients that would lose one"), count(new Set(revoked.map(({ clientid }) => clientid)).size)],
          [t("Subscriptions that stay"), count(checked - revoked.length)],
          [t("Not checked"), count(all && Math.max(0, all - checked))],
        ]}
      />
      {revoked.length > 0 && (
        <Table
          rows={revoked.slice(0, EXAMPLES_MAX)}
          empty=""
          columns={[
            [t("Client ID"), (row) => row.clientid],
            [t("Topic filter"), (row) => <Mono>{row.topic}</Mono>],
          ]}
        />
      )}
      <Banner tone="warn">
        {t("A revoked subscription does not come back until its client subscribes again.")}{" "}
        {t("Publishes that no rule allows are denied too; they cannot be counted in advance.")}
      </Banner>
    </>,
  );
}

/** Stands while an ACL exists, but lets through whatever it does not name. */
export function DefaultAllowWarning() {
  const hasSource = useGet(SOURCES).data?.sources.some(({ enable }) => enable);
  const allows = useDocument<Json>(SETTINGS).data?.no_match === "allow";
  const deny = () => approveDefaultDeny().then(() => send("PUT", SETTINGS, { no_match: "deny" }));
  return (
    hasSource &&
    allows && (
      <Banner tone="warn">
        <div className="row">
          <span className="grow">
            {t("Everything that no rule denies is allowed. Add the rules that your clients need, then deny the rest.")}
          </span>
          <Command label={t("Deny by default")} onClick={() => perform(deny, t("Saved"))} />
        </div>
      </Banner>
    )
  );
}

/** Even without any source, the default decision binds a client whose authenticator gives it rules. */
async function ownRulesImpact() {
  const values = await send<Schemas["ConfigValue"][]>("GET", "/configs");
  const mayGiveRules = values.some(
    ({ key, value }) =>
      /authentication.*\.(mechanism|backend)$/.test(key) &&
      !["password_based", "scram", "cinfo", "file", "built_in_database"].includes(String(value)),
  );
  return mayGiveRules
    ? t(
        "Allow also widens the access of clients that get rules from a token or an authentication backend: what these rules do not match is no longer denied.",
      )
    : undefined;
}

/**
 * The built-in database takes rules only while it is a source. As the first source it would therefore deny everything,
 * unless the default decision is `allow` meanwhile.
 */
export function addFirstDatabase() {
  openForm<{ no_match: string }>(`${t("Add source")}: ${t("Built-in database")}`, {
    single: true,
    intro: t(
      "Rules can be added only after this step. With Allow, traffic goes on while you write them. With Deny, it stops until rules allow it.",
    ),
    fields: [{ name: "no_match", label: t("Default decision"), options: keywords("allow", "deny") }],
    submit: async ({ no_match }) => {
      const { sources } = await send<Schemas["SourcesView"]>("GET", SOURCES);
      if (sources.some((source) => source.enable))
        throw new Error(t("Another ACL source was added meanwhile. Reload the page."));
      const before = await defaultDecision();
      const decide = (no_match: unknown) => send("PUT", SETTINGS, { no_match });
      if (no_match === "deny") await approveImpact(aclImpact(0, 1));
      else if (before === "deny") await approveImpact(ownRulesImpact());
      if (no_match !== before) await decide(no_match);
      try {
        await send("POST", SOURCES, { type: "built_in_database" });
      } catch (error) {
        if (no_match !== before) await decide(before);
        throw error;
      }
    },
  });
}
