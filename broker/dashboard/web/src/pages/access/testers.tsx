/** Which authenticator or rule decides about a client. */
import { useState } from "react";
import { find, send, url, type Json, type Schemas } from "../../api/client";
import { canWrite } from "../../api/session";
import { Form } from "../../forms/Form";
import { keywords } from "../../locale/keywords";
import { brokerText, t } from "../../locale/translate";
import { Banner, Card, Details } from "../../ui/layout";

const toneOf = (result: string) => (result === "allow" ? "good" : result === "deny" ? "bad" : "warn");
const titleOf = (result: string) =>
  result === "allow" ? t("Allowed") : result === "deny" ? t("Denied") : t("An external source decides");

const loginReasons = (): Record<string, string> => ({
  accepted: t("The credentials are valid."),
  anonymous: t("The client is admitted without authentication."),
  anonymous_refused: t("Anonymous clients are not allowed."),
  banned: t("The client is banned."),
  refused: t("The credentials were refused."),
  unknown_client: t("No authenticator knows this client."),
  unavailable: t("The backend gave no usable answer."),
  hooks: t("A plugin or an ExHook server would decide."),
});

/** The other reasons quote a rule or name a source. */
const topicReasons = (): Record<string, string> => ({
  "it is a superuser": t("A superuser is not subject to ACL rules."),
  "no ACL source is enabled": t("No ACL source is enabled, so every client may use every topic."),
  "no rule matches (`authorization.no_match`)": t("No rule matches, so the default decision applies."),
});

const origin = () => [
  { name: "peerhost", label: t("IP address"), placeholder: "127.0.0.1" },
  { name: "listener", label: t("Listener"), placeholder: "tcp:default", advanced: true },
];

export function LoginTester() {
  const [verdict, setVerdict] = useState<Schemas["LoginVerdict"]>();
  async function check(login: Json) {
    setVerdict(undefined);
    setVerdict(await send<Schemas["LoginVerdict"]>("POST", "/authentication/check", login));
  }
  return (
    <Card title={t("Test with these credentials")}>
      <Form
        verb={t("Check")}
        submit={check}
        fields={[
          { name: "username", label: t("Username") },
          { name: "password", label: t("Password"), kind: "password" },
          { name: "clientid", label: t("Client ID") },
          ...origin(),
        ]}
      />
      {verdict && (
        <Banner tone={toneOf(verdict.result)}>
          <b>{titleOf(verdict.result)}</b>
          <div>
            {loginReasons()[verdict.code]} {verdict.is_superuser && t("A superuser is not subject to ACL rules.")}
          </div>
          {verdict.authenticator && <div>{t("Decided by: {name}", { name: verdict.authenticator })}</div>}
          <Details>{brokerText(verdict.reason)}</Details>
        </Banner>
      )}
    </Card>
  );
}

export function TopicTester() {
  const [verdict, setVerdict] = useState<Schemas["AclVerdict"] & { connected?: boolean }>();
  async function check(question: Record<string, string>) {
    setVerdict(undefined);
    const query = new URLSearchParams(question);
    // Only the client's own node knows its identity. A viewer may not query external sources.
    const client = canWrite() ? await find<Schemas["Client"]>(url`/clients/${question.clientid ?? ""}`) : undefined;
    if (client?.connected) query.set("node", client.node);
    setVerdict(await send<Schemas["AclVerdict"]>(canWrite() ? "POST" : "GET", `/authorization/check?${query}`));
  }
  return (
    <Card title={t("May this client use this topic?")}>
      <Form
        verb={t("Check")}
        submit={check}
        fields={[
          { name: "clientid", label: t("Client ID"), required: true },
          { name: "username", label: t("Username"), help: t("Counts only if clients must authenticate.") },
          { name: "action", label: t("Operation"), options: keywords("publish", "subscribe") },
          { name: "topic", label: t("Topic"), required: true },
          ...origin().map((field) => ({ ...field, advanced: true })),
          { name: "qos", label: "QoS", options: ["0", "1", "2"], advanced: true },
        ]}
      />
      {verdict && (
        <Banner tone={toneOf(verdict.result)}>
          <b>{titleOf(verdict.result)}</b>
          <div>{topicReasons()[verdict.reason] ?? brokerText(verdict.reason).replaceAll("`", "")}</div>
          {verdict.connected && <div>{t("The client is connected, so its real identity was used.")}</div>}
        </Banner>
      )}
    </Card>
  );
}
