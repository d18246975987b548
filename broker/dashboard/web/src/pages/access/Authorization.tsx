import { useState } from "react";
import { Link } from "react-router";
import { api, send, type Json } from "../../api/client";
import { useDocument, useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { Form } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command } from "../../ui/controls";
import { Banner, Card, Page } from "../../ui/layout";
import { notify, perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { aclSources } from "./backends";
import { addEntry, Chain } from "./Chain";

const SOURCES = "/authorization/sources";
const SETTINGS = "/authorization/settings";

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
          { name: "action", label: t("Operation"), options: ["publish", "subscribe"] },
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
  const add = () =>
    addEntry(t("Add source"), SOURCES, aclSources(), t("From now on, what no rule matches gets the default decision."));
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
          <Add label={t("Add source")} onClick={add} />
        </>
      }
    >
      <Card flush>
        <Loaded query={useGet(SOURCES)}>
          {({ sources }) => (
            <Chain
              path={SOURCES}
              entries={sources}
              backends={aclSources()}
              orderKey="type"
              counters={{ allow: t("Allowed"), deny: t("Denied"), nomatch: t("No match") }}
              empty={t("There is no ACL source.")}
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
                submit={(body) => send("PUT", SETTINGS, body).then(() => notify(t("Saved")))}
                fields={[
                  { name: "no_match", label: t("Default decision"), options: ["deny", "allow"] },
                  { name: "deny_action", label: t("On denial"), options: ["ignore", "disconnect"] },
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
