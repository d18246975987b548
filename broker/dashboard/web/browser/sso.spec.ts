import { expect, type Page } from "@playwright/test";
import { existsSync } from "node:fs";
import { createServer, request } from "node:http";
import { startCluster, type Broker } from "./broker";
import { button, fill, listen, PASSWORD, test } from "./fixtures";
import { CLIENT_SECRET, KEYCLOAK, startKeycloak, startOidcProvider } from "./providers";

const SSO = "Log in with single sign-on";
/** Keycloak prepares each of its pages at the first request. */
const SLOW_PROVIDER = { timeout: 180_000 };

/** A load balancer that signs people in by a cookie. It sends each request to the next node, and a callback never to the node of its login. */
async function startBalancer(nodes: Broker[]) {
  let turn = 0;
  const server = createServer((incoming, response) => {
    const { url = "", method, headers } = incoming;
    if (!headers.cookie?.includes("proxy_login=yes")) return response.writeHead(403).end();
    const index = { "/api/v5/sso/login": 0, "/api/v5/sso/callback": 1 }[url] ?? turn++ % nodes.length;
    const forwarded = request(nodes[index].url + url, { method, headers, agent: false });
    forwarded.on("response", (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)));
    incoming.pipe(forwarded.on("error", () => response.destroy()));
  });
  return `http://${await listen(server)}`;
}

async function story(page: Page, nodes: Broker[], startProvider: typeof startOidcProvider) {
  await page.unrouteAll();
  const url = await startBalancer(nodes);
  const provider = await startProvider(`${url}/sso`);
  /** Forgets the provider's session. */
  async function resetCookies() {
    await page.context().clearCookies();
    await page.context().addCookies([{ name: "proxy_login", value: "yes", url }]);
  }
  async function logIn(username: string) {
    // The balancer refuses the page's requests while the cookies are being reset.
    await button(page, SSO).waitFor();
    await resetCookies();
    await button(page, SSO).click();
    await button(page, "Sign In").waitFor(SLOW_PROVIDER);
    await page.locator("[name=username]").fill(username);
    await page.locator("[name=password]").fill(PASSWORD);
    await button(page, "Sign In").click(SLOW_PROVIDER);
    await page.waitForURL(`${url}/**`, SLOW_PROVIDER);
  }
  /** The status that each node gives to the page's token. */
  async function sessionProbe() {
    const { token } = JSON.parse(await page.evaluate(() => localStorage["skein.session"]));
    const headers = { Authorization: `Bearer ${token}` };
    return () => Promise.all(nodes.map(async (it) => (await fetch(`${it.url}/api/v5/clients`, { headers })).status));
  }

  try {
    await startCluster(nodes);
    const sso = { issuer: provider.issuer, clientid: "skein", secret: CLIENT_SECRET, dashboard_url: url };
    await nodes[2].api("POST", "/config/apply", { config: JSON.stringify({ dashboard: { sso } }) });
    await nodes[2].api("POST", "/users", { username: "admin", password: PASSWORD });
    await resetCookies();

    await page.goto(`${url}/sso?code=stolen&state=other`);
    await expect(page.getByText("This login was not started in this tab")).toBeVisible();
    await logIn("eve");
    await expect(page.getByText("sso:eve has no access")).toBeVisible();

    await page.goto(`${url}/administrators`);
    await logIn("ada@example.org");
    await expect(page.getByRole("row", { name: "sso:ada@example.org" })).toContainText("Administrator");
    await expect(button(page, "Add user")).toBeVisible();
    let statuses = await sessionProbe();
    expect(await statuses()).toEqual([200, 200, 200]);
    await button(page, "sso:ada@example.org").click();
    await button(page, "Log out").click();
    await expect(button(page, SSO)).toBeVisible();
    expect(await statuses()).toEqual([401, 401, 401]);

    await logIn("vic");
    await expect(page.getByRole("row", { name: "sso:vic" })).toContainText("Viewer");
    await expect(button(page, "Add user")).toHaveCount(0);
    statuses = await sessionProbe();
    await provider.stop();
    expect(await statuses()).toEqual([200, 200, 200]);
    await nodes[0].api("DELETE", "/users/sso:vic");
    expect(await statuses()).toEqual([401, 401, 401]);
  } finally {
    await provider.stop();
  }

  await page.reload();
  await button(page, SSO).click();
  await expect(page.getByText("single sign-on is not available")).toBeVisible();
  await fill(page, { Username: "admin", Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(button(page, "Add user")).toBeVisible();
}

test("staff log in at oidc-provider, on three nodes behind a proxy with a cookie", ({ page, brokers }) =>
  story(page, [brokers(), brokers(), brokers()], startOidcProvider));

test("staff log in at Keycloak", async ({ page, brokers }) => {
  test.skip(!existsSync(KEYCLOAK), "needs Keycloak: scripts/setup test --all");
  test.setTimeout(1_200_000);
  await story(page, [brokers(), brokers(), brokers()], startKeycloak);
});
