/** Tests the server of an authenticator or ACL source through the connector of the same type. It runs no query. */
import { ApiError, messageOf, send, type Json } from "../../api/client";
import { MASK, valueAt } from "../../forms/fields";
import { t } from "../../locale/translate";
import { approve } from "../../ui/overlays";

const CONNECTORS: Record<string, string> = { postgresql: "pgsql", mysql: "mysql", redis: "redis", mongodb: "mongodb" };
const typeOf = (entry: Json) => CONNECTORS[String(entry.backend ?? entry.type)] ?? "";

/** Not with a password file, or with a cluster of servers: the form has no fields for these. */
export const canProbe = (entry: Json) => typeOf(entry) !== "" && !entry.password_file && !entry.servers;

const hasMask = (entry: Json) => [entry.password, valueAt(entry, "ssl.keyfile")].includes(MASK);

export async function probe(entry: Json) {
  if (hasMask(entry)) throw new Error(t("To test the connection, enter the password and any private key again."));
  const { server, database, username, password } = entry;
  const type = typeOf(entry);
  const login = { database, username, password };
  const ssl = Object.fromEntries(
    ["enable", "cacertfile", "certfile", "keyfile"].map((key) => [key, valueAt(entry.ssl, key) || undefined]),
  );
  const settings = { redis: { parameters: { server, ...login } }, mongodb: { parameters: { server }, ...login } }[type];
  await send("POST", "/connectors_probe", { type, name: "probe", ssl, ...(settings ?? { server, ...login }) });
}

/** Asks before a backend is saved that refuses the broker. */
export async function approveBackend(entry: Json) {
  if (!canProbe(entry) || hasMask(entry)) return;
  await probe(entry).catch((error: unknown) => {
    if (error instanceof ApiError && [0, 401].includes(error.status)) throw error;
    return approve(t("Save anyway"), t("The connection test failed: {reason}", { reason: messageOf(error) }));
  });
}
