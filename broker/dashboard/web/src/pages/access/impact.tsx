/** What a change of access control does to connected clients, shown before it is made. */
import { ApiError, messageOf, send, type Schemas } from "../../api/client";
import { t } from "../../locale/translate";
import { count } from "../../ui/format";
import { Banner, Facts, Mono } from "../../ui/layout";
import { approve, prepare } from "../../ui/overlays";

export const SOURCES = "/authorization/sources";

type Impact = Schemas["AccessImpact"] & { failed_nodes?: unknown[] };

const isPartial = (impact: Impact) => impact.incomplete_shards > 0 || !!impact.failed_nodes?.length;

function Counts({ impact, change }: { impact: Impact; change: Schemas["AccessChange"] }) {
  const keys = Object.keys(change.values ?? {});
  const isLogin = !!change.authenticator || keys.some((key) => !key.startsWith("authorization."));
  const undecided = impact.undecided_subscriptions + impact.undecided_publishers;
  const loss = (n: number, tone = "bad") => <b className={n > 0 ? tone : undefined}>{count(n)}</b>;
  return (
    <>
      {isPartial(impact) && (
        <Banner tone="warn">{t("Not all nodes or clients could be examined. The counts are lower bounds.")}</Banner>
      )}
      {isLogin && (
        <>
          <Facts
            items={[
              [change.gateway ? t("Clients of all protocols") : t("Connected clients"), count(impact.clients)],
              [t("Refused when they reconnect"), loss(impact.refused_clients)],
              [t("Unknown until they reconnect"), loss(impact.unverified_clients, "warn")],
            ]}
          />
          <p className="muted">
            {keys.includes("banned.file")
              ? t("Banned clients are disconnected at once.")
              : t(
                  "Clients stay connected, unless their user leaves the user files or is demoted there. They are looked up by name, because the broker does not keep their passwords.",
                )}
          </p>
        </>
      )}
      {(!isLogin || impact.affected_clients + undecided > 0) && (
        <>
          <Facts
            items={[
              [
                t("Subscriptions that would be revoked"),
                <>
                  {loss(impact.revoked_subscriptions)} / {count(impact.subscriptions)}
                </>,
              ],
              [
                t("Affected clients"),
                <>
                  {loss(impact.affected_clients)} / {count(Math.max(impact.clients, impact.affected_clients))}
                </>,
              ],
              [
                t("Publishers that would be denied"),
                <>
                  {loss(impact.denied_publishers)} / {count(impact.publishers)}
                </>,
              ],
              [t("An external source decides"), loss(undecided, "warn")],
            ]}
          />
          {impact.denied_publishes.map(({ clientid, topic }) => (
            <div key={clientid}>
              <Mono>{`${clientid} → ${topic}`}</Mono>
            </div>
          ))}
          <p className="muted">
            {t("A revoked subscription stays, and delivers again once the ACL allows it.")}{" "}
            {t("Publishers are sampled for two seconds. Silent ones and offline sessions are not counted.")}
          </p>
        </>
      )}
    </>
  );
}

/** Asks, unless there is neither a connected client nor a warning. */
export async function approveChange(change: Schemas["AccessChange"], warning?: string, verb = t("Apply")) {
  const preview = send<Impact>("POST", "/authorization/preview", change).then(
    (impact) =>
      (impact.clients + impact.publishers > 0 || isPartial(impact)) && <Counts impact={impact} change={change} />,
    (error: unknown) => {
      // An invalid change cannot be saved either, but a busy broker must not prevent a valid one.
      if (error instanceof ApiError && error.status < 500) throw error;
      return (
        <Banner tone="warn">{t("The effect on clients is unknown: {reason}", { reason: messageOf(error) })}</Banner>
      );
    },
  );
  const effect = await prepare(t("Checking the effect on connected clients"), preview);
  if (effect || warning)
    await approve(
      verb,
      <>
        {warning && <Banner tone="warn">{warning}</Banner>}
        {effect}
      </>,
    );
}

/** What differs between the chains. */
export interface ChainKind {
  path: string;
  probePath: string;
  /** The member that names an entry in a new order. */
  orderKey: string;
  /** `added` is the change in the number of enabled entries. */
  review: (edit: Schemas["AccessEdit"], added: number) => Promise<void>;
}

type Entries = { enable: boolean }[];

function reviewer(
  member: "authenticator" | "source",
  entries: Entries,
  first: string,
  last: string,
  disabled: string,
): ChainKind["review"] {
  const enabled = entries.filter(({ enable }) => enable).length;
  return (edit, added) => {
    const warnings = [
      edit.delete && t("Delete {name}? This cannot be undone.", { name: edit.id ?? "" }),
      added > 0 && enabled === 0 && first,
      edit.delete && entries.length === 1 ? last : enabled + added === 0 && (added < 0 || !entries.length) && disabled,
    ];
    return approveChange(
      { [member]: edit },
      warnings.filter(Boolean).join(" "),
      edit.delete ? t("Delete") : t("Apply"),
    );
  };
}

export const authenticatorChain = (entries: Entries = []): ChainKind => ({
  path: "/authentication",
  probePath: "/authentication/probe",
  orderKey: "id",
  review: reviewer(
    "authenticator",
    entries,
    t("From now on, a client that no authenticator knows is refused."),
    t(
      "No authenticator is left. Passwords are no longer checked, and by default only clients on loopback can connect.",
    ),
    t("All authenticators are disabled. Clients that need them cannot connect."),
  ),
});

export const sourceChain = (entries: Entries = []): ChainKind => ({
  path: SOURCES,
  probePath: "/authorization/probe",
  orderKey: "type",
  review: reviewer(
    "source",
    entries,
    t("This is the first ACL source. What no rule matches is denied at once, unless the default decision is Allow."),
    t(
      "No ACL source is left. Every client may then publish and subscribe to every topic, unless the default decision is Deny.",
    ),
    t("All ACL sources are disabled. Clients can neither publish nor subscribe, unless the default decision is Allow."),
  ),
});
