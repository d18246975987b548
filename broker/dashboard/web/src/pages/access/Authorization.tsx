import { useState } from "react";
import { Link } from "react-router";
import { api, send, type Json } from "../../api/client";
import { refresh, useDocument, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { Form } from "../../forms/Form";
import { keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Command } from "../../ui/controls";
import { Banner, Card, Page } from "../../ui/layout";
import { notify, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { aclSources } from "./backends";
import { addEntry, Chain, enabledIn } from "./Chain";
import {
  aclImpact,
  addFirstDatabase,
  approveDefaultDeny,
  DefaultAllowWarning,
  defaultDecision,
  SETTINGS,
  SOURCES,
} from "./impact";

interface Verdict {
  result: "allow" | "deny" | "ask";
  reason: string;
}

function Tester() {
  const [verdict, setVerdict] = useState<Verdict>();
  const check = async (question: Record<string, string>) => {
    setVerdict(undefined);
    setVerdict(await send<Verdict>("GET", `/authorization/check?${new URLSearchParams(question)}`));
  };
  const looks = {
    allow: ["good", t("Allowed")],
    deny: ["bad", t("Denied")],
    ask: ["warn", t("An external source decides")],
  } as const;
  return (
    <Card title={t("May this client do that?")}>
      <Form
        verb={t("Check")}
        submit={check}
        fields={[
          { name: "clientid", label: t("Client ID"), required: true },
          { name: "username", label: t("Username"), help: t("Counts only if clients must authenticate.") },
          { name: "action", label: t("Operation"), options: keywords("publish", "subscribe") },
          { name: "topic", label: t("Topic"), required: true },
          { name: "peerhost", label: t("IP address"), advanced: true },
          { name: "qos", label: "QoS", options: ["0", "1", "2"], advanced: true },
        ]}
      />
      {verdict && (
        <Banner tone={looks[verdict.result][0]}>
          <b>{looks[verdict.result][1]}</b>
          {"\n"}
          {verdict.reason}
        </Banner>
      )}
    </Card>
  );
}

export function Authorization() {
  const list = useGet(SOURCES);
  const enabled = enabledIn(list.data?.sources ?? []);
  const add = () =>
    addEntry(t("Add source"), SOURCES, aclSources(), {
      intro: t("From now on, what no rule matches gets the default decision."),
      impact: () => aclImpact(enabled, enabled + 1),
      builtIn: enabled === 0 ? addFirstDatabase : undefined,
    });
  async function save(settings: Json) {
    if (enabled > 0 && settings.no_match === "deny" && (await defaultDecision()) !== "deny") await approveDefaultDeny();
    await send("PUT", SETTINGS, settings);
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
      <DefaultAllowWarning />
      <Card flush>
        <Loaded query={list}>
          {({ sources }) => (
            <Chain
              path={SOURCES}
              entries={sources}
              backends={aclSources()}
              orderKey="type"
              impact={aclImpact}
              counters={{ allow: t("Allowed"), deny: t("Denied"), nomatch: t("No match") }}
              empty={t("There is no ACL source, so every client may publish and subscribe to every topic.")}
              link={(entry) => entry.type === "built_in_database" && <Link to="/acl">{t("Rules")}</Link>}
            />
          )}
        </Loaded>
      </Card>
      <div className="columns top">
        <Tester />
        <Card title={t("Settings")}>
          <Loaded stale query={useDocument<Json>(SETTINGS)}>
            {(settings) => (
              <Form
                readOnly={!canWrite()}
                initial={settings}
                draft="page"
                submit={save}
                fields={[
                  { name: "no_match", label: t("Default decision"), options: keywords("deny", "allow") },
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
