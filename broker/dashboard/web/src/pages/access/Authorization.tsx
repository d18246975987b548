import { Link } from "react-router";
import { api, ifMatch, send, type Json } from "../../api/client";
import { LIVE, refresh, useDocument, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { Form } from "../../forms/Form";
import { keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Command } from "../../ui/controls";
import { count } from "../../ui/format";
import { Banner, Card, Figures, Page } from "../../ui/layout";
import { notify, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { aclSources } from "./backends";
import { addEntry, Chain } from "./Chain";
import { ClientIdWarning } from "./ClientIdWarning";
import { approveChange, sourceChain, SOURCES } from "./impact";
import { ShadowedFileRules } from "./Shadowed";
import { TopicTester } from "./testers";

const SETTINGS = "/authorization/settings";

const trustsClientId = ({ enable, rules }: Json) => enable && /^[\s{]*allow\b.*\$\{clientid\}/m.test(String(rules));

/** Rules in files and in the built-in database are counted only here, because the shards decide about them. */
function Totals() {
  const all = useDocument<Record<string, number>>("/metrics?aggregate=true", { every: LIVE }).data;
  return (
    <Figures
      items={[
        [t("Allowed in total"), count(all?.["authorization.allow"])],
        [t("Denied in total"), count(all?.["authorization.deny"])],
        [t("No rule matched"), count(all?.["authorization.nomatch"])],
      ]}
    />
  );
}

export function Authorization() {
  const list = useGet(SOURCES);
  const kind = sourceChain(list.data?.sources);
  const add = () => addEntry(t("Add source"), kind, aclSources());
  async function save(settings: Json, old: Json) {
    const disconnects = settings.deny_action === "disconnect" && old.deny_action !== "disconnect";
    if (settings.no_match !== old.no_match || disconnects)
      await approveChange(
        { no_match: String(settings.no_match) },
        disconnects ? t("A client is then disconnected at every denied publish or subscribe.") : undefined,
      );
    await send("PUT", SETTINGS, settings, ifMatch(old));
    await refresh();
    notify(t("Saved"));
  }
  return (
    <Page
      title={t("Authorization")}
      about={t("ACL sources are asked from the top until a rule matches. Drag to reorder.")}
      actions={
        <>
          <Command
            label={t("Clear cache")}
            onClick={() => perform(() => api.DELETE("/authorization/cache"), t("Done"))}
          />
          <Add label={t("Add source")} disabled={!list.data} onClick={add} />
        </>
      }
    >
      {!!list.data?.sources.length && !list.data.sources.some(({ enable }) => enable) && (
        <Banner tone="warn">
          {t(
            "All ACL sources are disabled. Clients can neither publish nor subscribe, unless the default decision is Allow.",
          )}
        </Banner>
      )}
      {list.data?.sources.some(trustsClientId) && <ClientIdWarning />}
      <ShadowedFileRules />
      {!!list.data?.sources.length && <Totals />}
      <Card flush>
        <Loaded query={list}>
          {({ sources }) => (
            <Chain
              kind={kind}
              entries={sources}
              backends={aclSources()}

              counters={{ allow: t("Allowed"), deny: t("Denied"), nomatch: t("No match") }}
              empty={t(
                "There is no ACL source, so every client may publish and subscribe to every topic, unless the default decision is Deny.",
              )}
              link={(entry) => entry.type === "built_in_database" && <Link to="/acl">{t("Rules")}</Link>}
            />
          )}
        </Loaded>
      </Card>
      <div className="columns top">
        <TopicTester />
        <Card title={t("Settings")}>
          <Loaded stale query={useDocument<Json>(SETTINGS)}>
            {(settings) => (
              <Form
                readOnly={!canWrite()}
                initial={settings}
                draft="page"
                submit={save}
                fields={[
                  { name: "no_match", label: t("Default decision"), options: keywords("auto", "deny", "allow") },
                  { name: "deny_action", label: t("On denial"), options: keywords("ignore", "disconnect") },
                  { name: "cache.ttl", label: t("Cache lifetime") },
                  { name: "cache.max_size", label: t("Cache size"), kind: "number" },
                  { name: "cache.enable", label: t("Cache decisions"), kind: "switch" },
                ]}
              />
            )}
          </Loaded>
        </Card>
      </div>
    </Page>
  );
}
