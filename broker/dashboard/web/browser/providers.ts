/** Identity providers on loopback. Each has the client `skein`, and the users of `GROUPS` with the password `PASSWORD`. */
import { expect } from "@playwright/test";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";
import { freePorts, TOOLS } from "./broker";
import { listen, PASSWORD } from "./fixtures";

export const CLIENT_SECRET = "a secret: with+special/characters";
export const KEYCLOAK = join(TOOLS, "keycloak");

const GROUPS: Record<string, string[]> = {
  "ada@example.org": ["staff", "skein-administrator"],
  vic: ["skein-viewer"],
  eve: ["staff"],
};

export interface IdentityProvider {
  issuer: string;
  stop(): Promise<unknown>;
}

/** The library's own login page loads fonts from another host. */
const LOGIN_PAGE = `<form method="post"><input name="username"><input name="password"><button>Sign In</button></form>`;

/** It returns the groups only from its UserInfo endpoint. */
export async function startOidcProvider(redirect: string): Promise<IdentityProvider> {
  const server = createServer();
  const issuer = `http://${await listen(server)}`;
  const provider = new Provider(issuer, {
    clients: [{ client_id: "skein", client_secret: CLIENT_SECRET, redirect_uris: [redirect] }],
    pkce: { required: () => true },
    conformIdTokenClaims: false,
    claims: { openid: ["sub"], profile: ["preferred_username", "groups"] },
    features: { devInteractions: { enabled: false } },
    renderError: (context, error) => void (context.body = error),
    findAccount: (_, name) => ({
      accountId: name,
      claims: (use) => ({ sub: name, preferred_username: name, ...(use === "userinfo" && { groups: GROUPS[name] }) }),
    }),
  });
  const serve = provider.callback();
  server.on("request", async (request, response) => {
    if (!request.url?.startsWith("/interaction/")) return serve(request, response);
    if (request.method === "GET") return response.writeHead(200, { "Content-Type": "text/html" }).end(LOGIN_PAGE);
    const accountId = new URLSearchParams(await text(request)).get("username");
    const grant = new provider.Grant({ accountId, clientId: "skein" });
    grant.addOIDCScope("openid profile");
    const consent = { grantId: await grant.save() };
    return provider.interactionFinished(request, response, { login: { accountId }, consent });
  });
  return { issuer, stop: async () => server.close().closeAllConnections() };
}

/** It has the groups in the ID token, by the mapper that the guide names. */
export async function startKeycloak(redirect: string): Promise<IdentityProvider> {
  // It writes to its own folder.
  const folder = mkdtempSync("/var/tmp/skein-keycloak-");
  cpSync(KEYCLOAK, folder, { recursive: true });
  const mapper = {
    name: "groups",
    protocol: "openid-connect",
    protocolMapper: "oidc-group-membership-mapper",
    config: { "claim.name": "groups", "full.path": "false", "id.token.claim": "true" },
  };
  const realm = {
    realm: "staff",
    enabled: true,
    groups: [...new Set(Object.values(GROUPS).flat())].map((name) => ({ name })),
    clients: [
      {
        clientId: "skein",
        secret: CLIENT_SECRET,
        redirectUris: [redirect],
        attributes: { "pkce.code.challenge.method": "S256" },
        protocolMappers: [mapper],
      },
    ],
    users: Object.entries(GROUPS).map(([username, groups], index) => ({
      ...{ username, enabled: true, email: `${index}@example.org`, firstName: "A", lastName: "B" },
      groups: groups.map((name) => `/${name}`),
      credentials: [{ type: "password", value: PASSWORD }],
    })),
  };
  mkdirSync(join(folder, "data/import"), { recursive: true });
  writeFileSync(join(folder, "data/import/staff-realm.json"), JSON.stringify(realm));
  const [port] = await freePorts(1);
  const options = ["start-dev", "--import-realm", "--http-host=127.0.0.1", `--http-port=${port}`];
  // Optimising does not pay for a process that lives so briefly.
  const env = { ...process.env, JAVA_OPTS_APPEND: "-XX:TieredStopAtLevel=1" };
  const server = spawn(join(folder, "bin/kc.sh"), options, { detached: true, env });
  const ended = once(server, "close");
  let log = "";
  for (const output of [server.stdout, server.stderr]) output.on("data", (text) => (log += text));
  async function stop() {
    // The script and its Java process are a process group.
    if (server.pid && server.exitCode === null && !server.signalCode) process.kill(-server.pid, "SIGKILL");
    await ended;
    rmSync(folder, { recursive: true, force: true });
  }
  const issuer = `http://127.0.0.1:${port}/realms/staff`;
  const status = () =>
    fetch(issuer).then(
      ({ status }) => status,
      () => log,
    );
  try {
    await expect.poll(status, { timeout: 600_000 }).toBe(200);
  } catch (error) {
    await stop();
    throw error;
  }
  return { issuer, stop };
}
