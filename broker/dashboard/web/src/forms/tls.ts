/** The TLS fields of listeners, and of connections to other servers. */
import type { Json } from "../api/client";
import { t } from "../locale/translate";
import { valueAt, type Field } from "./fields";

/** An existing listener gets no suggestion, because it would change who its clients are. */
function certificateNames(isSuggested: boolean): Field[] {
  const shared = {
    ...(isSuggested ? { initial: "cn" } : { sparse: true }),
    options: [
      { value: "disabled", label: t("Disabled") },
      { value: "cn", label: t("Common name (CN)") },
      { value: "san", label: t("Subject alternative name (SAN)") },
      { value: "dn", label: t("Distinguished name (DN)") },
      { value: "fingerprint", label: t("Fingerprint") },
    ],
  };
  return [
    {
      ...shared,
      name: "peer_cert_as_username",
      label: t("Username from certificate"),
      help: t("The certificate then replaces the password. With both fields disabled, the authenticators decide."),
    },
    {
      ...shared,
      name: "peer_cert_as_clientid",
      label: t("Client ID from certificate"),
      help: t("Keeps a device from claiming another's ID. Each device needs its own certificate."),
    },
  ];
}

/** `options` is the listener's key for them. A DTLS listener may have pre-shared keys in place of a certificate. */
export function serverTls(inputs: Json, options = "ssl_options", suggestsNames = false): Field[] {
  const required = options === "ssl_options";
  const verify = `${options}.verify`;
  const identity: Field[] = [
    {
      name: `${options}.certfile`,
      label: t("Certificate"),
      kind: "pem",
      required,
      help: t("The server's certificate, followed by its intermediate CAs."),
    },
    { name: `${options}.keyfile`, label: t("Private key"), kind: "pem", required },
    {
      name: verify,
      label: t("Mutual TLS"),
      sparse: true,
      options: [
        { value: "verify_none", label: t("Disabled") },
        { value: "verify_peer", label: t("Verify client certificates") },
      ],
    },
  ];
  const authorities: Field = {
    name: `${options}.cacertfile`,
    label: t("CA bundle"),
    kind: "pem",
    help: t("Used to verify client certificates."),
  };
  if ((inputs[verify] ?? valueAt(inputs, verify)) !== "verify_peer") {
    // The broker refuses an unused bundle on a listener without authentication, so it must be possible to clear it.
    const isShown = authorities.name in inputs || Boolean(valueAt(inputs, authorities.name));
    return isShown ? [...identity, authorities] : identity;
  }
  return [
    ...identity,
    {
      name: `${options}.fail_if_no_peer_cert`,
      label: t("Refuse clients without a certificate"),
      kind: "switch",
      initial: true,
      sparse: true,
    },
    { ...authorities, required: true },
    ...certificateNames(suggestsNames),
  ];
}

/** `hasSwitch` is false where the scheme of a URL turns TLS on. */
export function clientTls(hasSwitch = true): Field[] {
  const fields: Field[] = [
    { name: "ssl.enable", label: t("Enable TLS"), kind: "switch" },
    {
      name: "ssl.cacertfile",
      label: t("CA bundle"),
      kind: "pem",
      help: t("Used to verify the server. Empty: the system's CAs."),
    },
    { name: "ssl.certfile", label: t("Client certificate"), kind: "pem", help: t("Only for mutual TLS.") },
    { name: "ssl.keyfile", label: t("Private key"), kind: "pem" },
  ];
  return fields.slice(hasSwitch ? 0 : 1).map((field) => ({ ...field, section: "TLS", sparse: true }));
}
