/** Enrols devices, and offers their credentials for download once. */
import { Button } from "@mantine/core";
import { useState } from "react";
import { api, saveFile, send, url, type Schemas } from "../../api/client";
import { isOperator } from "../../api/session";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { count } from "../../ui/format";
import { Banner, Facts, Mono } from "../../ui/layout";
import { approve, openDialog } from "../../ui/overlays";
import { useUnsavedWarning } from "../../ui/unsaved";
import { authenticatorChain } from "../access/impact";
import { namesOf, type Names } from "../access/secrets";
import { nameCell } from "../../ui/csv";

type Enrolled = Schemas["EnrolledDevices"];

function Credentials({ data, authenticator_added, unbound_listeners }: Enrolled) {
  const [isSaved, setSaved] = useState(false);
  const only = data.length === 1 ? data[0] : undefined;
  useUnsavedWarning(!isSaved && !only, "dialog");
  function save() {
    const rows = data.map((row) => `${nameCell(row.clientid)},${nameCell(row.username)},${row.password}\n`);
    saveFile("devices.csv", new Blob(["clientid,username,password\n", ...rows]));
    setSaved(true);
  }
  return (
    <>
      <Banner tone="warn">{t("Download the secrets now. They are not shown again.")}</Banner>
      {only ? (
        <Facts
          items={[
            [t("Client ID"), only.clientid],
            [t("Username"), only.username],
            [t("Password"), <Mono>{only.password}</Mono>],
          ]}
        />
      ) : data.every((row) => row.clientid === row.username) ? (
        <p>{t("A device connects with its ID as both client ID and username, and its secret as password.")}</p>
      ) : (
        <p>{t("A device connects with the client ID, username and password of its row.")}</p>
      )}
      {authenticator_added && (
        <Banner tone="warn">
          {t("The built-in database was added as an authenticator. By default, every client now needs credentials.")}
        </Banner>
      )}
      {unbound_listeners.length > 0 && (
        <Banner tone="warn">
          {t(
            "On {listeners}, a client with a certificate can claim any client ID. Edit the listener to take the client ID from the certificate.",
            { listeners: unbound_listeners.join(", ") },
          )}
        </Banner>
      )}
      <Button onClick={save}>{t("Download")}</Button>
    </>
  );
}

const showCredentials = (enrolled: Enrolled) =>
  openDialog(t("Enrolled devices: {n}", { n: count(enrolled.data.length) }), <Credentials {...enrolled} />, 460);

/** Enrolment adds the built-in database if it is missing. As the first enabled authenticator, it locks out anonymous clients. */
export async function reviewEnrolment() {
  const { data: chain = [] } = await api.GET("/authentication");
  if (!chain.some(({ enable, id }) => enable || id === "password_based:built_in_database"))
    await authenticatorChain().review({ settings: { mechanism: "password_based", backend: "built_in_database" } }, 1);
}

/** The tenant in the ID under which an operator sees a tenant's device. */
export const tenantOf = (id: string) => (isOperator() ? /^tenant:([^:]+):/.exec(id)?.[1] : undefined);

const idempotencyKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

/** With the same `key`, a form that is sent again after a lost response gets the same secrets. */
async function enrol(ids: string[], replace: boolean, tenant?: string, key = idempotencyKey()) {
  if (isOperator()) await reviewEnrolment();
  const path = tenant ? url`/devices?tenant=${tenant}` : "/devices";
  return send<Enrolled>("POST", path, { ids, replace }, { "Idempotency-Key": key });
}

export const enrolDevices = (tenant?: string, key = idempotencyKey()) =>
  openForm<Names & { replace: boolean; tenant?: string }>(t("Enrol devices"), {
    single: true,
    verb: t("Enrol"),
    intro: t("Each device gets a random secret that works only with its own client ID."),
    fields: [
      { name: "prefix", label: t("Prefix"), initial: "sensor-" },
      {
        name: "first",
        label: t("First number"),
        kind: "number",
        initial: 1,
        help: t("For a further batch, continue after the last device."),
      },
      { name: "total", label: t("Number of devices"), kind: "number" },
      { name: "user_ids", label: t("Device IDs"), kind: "code", help: t("One per line, in place of numbered names.") },
      ...(isOperator()
        ? [{ name: "tenant", label: t("Tenant"), initial: tenant, help: t("Only if tenants are isolated.") }]
        : []),
      {
        name: "replace",
        label: t("Replace existing devices and users"),
        kind: "switch",
        help: t("Their old passwords stop working, and revocations are lifted."),
      },
    ],
    submit: async (inputs) => {
      const ids = namesOf(inputs);
      if (inputs.replace)
        await approve(
          t("Replace"),
          t("Existing devices and users with these IDs cannot log in by password until you install their new secrets."),
        );
      return enrol(ids, inputs.replace, inputs.tenant, key);
    },
    after: (result) => showCredentials(result as Enrolled),
  });

export async function enrolAgain({ clientid: name, state }: Schemas["Device"]) {
  await approve(
    t("Enrol again"),
    state === "revoked"
      ? t("Give {name} a new secret and lift its revocation? If it has a certificate, that works again too.", { name })
      : t("Give {name} a new secret? The old one stops working.", { name }),
  );
  const tenant = tenantOf(name);
  showCredentials(await enrol([tenant ? name.slice(`tenant:${tenant}:`.length) : name], true, tenant));
}
