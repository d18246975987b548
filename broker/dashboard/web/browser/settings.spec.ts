import { expect } from "@playwright/test";
import mqtt from "mqtt";
import { X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { declarations, listFields, plainDescription } from "../src/pages/manage/keys";
import { freePorts } from "./broker";
import { issue } from "./certificates";
import { answer, button, field, fill, listen, open, save, test } from "./fixtures";

test("a listener gets certificates by upload and paste, then mutual TLS, and its name is not reused", async ({
  page,
  broker,
}) => {
  const ca = issue(broker.folder, "ca").cert;
  const [server, device] = ["server", "device"].map((name) => issue(broker.folder, name, "ca"));
  const [Address, other] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const connect = async (identity = {}) =>
    (await mqtt.connectAsync(`mqtts://${Address}`, { ca, reconnectPeriod: 0, ...identity }, false)).endAsync();
  await open(page, broker, "/listeners");
  await button(page, "Add listener").click();
  await fill(page, { Name: "default", Address: other });
  await save(page);
  await expect(page.getByText("This name is already in use.")).toBeVisible();

  await field(page, "Type").selectOption("ssl");
  await fill(page, { Name: "secure", Address, "Private key": server.key });
  await page.locator("input[type=file]").first().setInputFiles(join(broker.folder, "server.pem"));
  const summary = `CN=server, valid until ${new Date(new X509Certificate(server.cert).validTo).toLocaleDateString("sv")}`;
  await expect(page.getByText(summary)).toBeVisible();
  await save(page);
  const row = page.getByRole("row", { name: /^secure/ });
  await expect(row).toContainText(summary);
  await connect();

  await row.getByRole("button", { name: "Edit" }).click();
  await expect(field(page, "Private key")).toHaveValue("******");
  await field(page, "Mutual TLS").selectOption("verify_peer");
  await fill(page, { "CA bundle": ca, "Maximum connections": "50" });
  await save(page);
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await expect(connect()).rejects.toThrow();
  await connect(device);
  expect((await broker.api("GET", "/listeners/ssl:secure")).status.max_connections).toBe(50);
  expect(broker.log).not.toContain(server.key.split("\n")[1]);

  await broker.api("PUT", "/listeners/ssl:secure", { "ssl_options.cacertfile": ca + device.cert });
  await page.getByRole("link", { name: "Certificates" }).click();
  await expect(page.getByRole("row", { name: "cacertfile" })).toContainText(/CN=ca, valid.*CN=device, valid/);
});

test("a setting that waits for a restart is marked, and can be discarded", async ({ page, broker }) => {
  await broker.api("PUT", "/configs", { "api.max_request_size": "8MB" });
  await open(page, broker, "/settings?origin=pending");
  await expect(page.getByRole("row", { name: /^api.max_request_size/ })).toContainText(
    /Maximum size of a request body.*4MBAfter a restart: 8MB/,
  );
  await button(page, "Edit").click();
  await expect(page.getByText("Needs a restart · The HTTP server is built at startup.")).toBeVisible();
  await page.keyboard.press("Escape");
  await button(page, "Discard").click();
  await answer(page, "Discard", "api.max_request_size");
  await expect(page.getByText("Nothing matches.")).toBeVisible();
  expect((await broker.api("PUT", "/config/reload")).message).not.toContain("next start");
});

test("an overridden ACL of the file shows on every page, and the override can be dropped", async ({ page, broker }) => {
  await broker.api("PUT", "/configs", { "authorization.no_match": "deny" });
  writeFileSync(join(broker.folder, "skein.conf"), "authorization.no_match = allow");
  await broker.api("PUT", "/config/reload");
  await open(page, broker, "/clients");
  const banner = page.getByRole("link", { name: "is overridden: authorization.no_match" });
  await banner.click();
  await expect(page.getByRole("row", { name: "skein.conf:1" })).toContainText("authorization.no_match");
  await button(page, "Use the file's value").click();
  await answer(page, "Reset", "authorization.no_match");
  await answer(page, "Open the broker", "the ACL ends");
  await expect(banner).toHaveCount(0);
  expect(broker.command("config", "get", "authorization.no_match")).toBe("allow");
});

test("a restore shows what stays deleted, and offers to bring it back", async ({ page, broker }) => {
  await broker.api("POST", "/banned", { as: "clientid", who: "mallory" });
  await broker.api("POST", "/data/export");
  await broker.api("DELETE", "/banned/clientid/mallory");
  await open(page, broker, "/backups");
  await button(page, "Restore").click();
  await button(page, "Preview").click();
  await answer(page, "Restart and restore", "Stays deleted: Bans (1)", "Cancel");
  await page.getByRole("switch", { name: "Also undo changes of access control" }).check();
  await button(page, "Preview").click();
  await answer(page, "Restart and restore", "Restored: Bans (1)");
  // The page's requests would fail during the restart.
  await expect(page.getByText("The node restarts")).toBeVisible();
  await page.goto("about:blank");
  await expect(async () => {
    expect((await broker.api("GET", "/banned")).data).toMatchObject([{ who: "mallory" }]);
  }).toPass();
});

test("an enumeration is chosen from a list, and Undo restores the previous value", async ({ page, broker }) => {
  await broker.api("PUT", "/configs", { "slow_subs.stats_type": "internal" });
  await open(page, broker, "/settings?search=slow_subs.stats_type");
  await button(page, "Edit").click();
  await field(page, "Value").selectOption("response");
  await save(page);
  const value = page.locator("td").nth(1);
  await expect(value).toHaveText("response");
  await button(page, "Undo").click();
  await expect(value).toHaveText("internal");
  await button(page, "中文").click();
  await expect(page.getByText("测量哪段延迟")).toBeVisible();
});

test("every setting has a description, and that has a translation", async ({ broker }) => {
  const zh = JSON.parse(readFileSync("src/locale/zh-settings.json", "utf8"));
  const keys = await broker.api("GET", "/config/schema");
  const declarationOf = declarations([...keys, ...listFields(keys)]);
  expect((await broker.api("GET", "/configs")).map(({ key }) => key).filter((key) => !declarationOf(key))).toEqual([]);
  const texts = keys.map(({ description }) => plainDescription(description));
  expect(texts.length).toBeGreaterThan(400);
  texts.push(...keys.flatMap(({ restart_reason }) => restart_reason ?? []));
  expect(
    [...new Set(texts)].filter((text) => !zh[text]),
    "src/locale/zh-settings.json",
  ).toEqual([]);
});

test("a secret header is masked, and outlasts a change of its authenticator", async ({ page, broker }) => {
  const address = await listen(
    createServer((request, response) => {
      const result = request.resume().headers["x-api-key"] === "hush" ? "allow" : "deny";
      response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({ result }));
    }),
  );
  await broker.api("POST", "/authentication", {
    mechanism: "password_based",
    backend: "http",
    url: `http://${address}/`,
    headers: { "X-Api-Key": "hush" },
    request_timeout: "20s",
  });
  await broker.api("POST", "/authentication", { mechanism: "password_based", backend: "built_in_database" });
  await open(page, broker, "/settings?search=http.headers");
  await expect(page.getByRole("row", { name: /x-api-key/i })).toContainText("******");
  await page.goto(`${broker.url}/authentication`);
  const row = page.getByRole("row", { name: /^HTTP/ });
  await row.getByRole("button", { name: "Move down" }).click();
  await expect(page.getByRole("row").last()).toContainText("HTTP");
  await row.getByRole("button", { name: "Edit" }).click();
  await button(page, "Test connection").click();
  await expect(page.getByText("The connection works.")).toBeVisible();
  await save(page);
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await expect(row).toContainText("Connected");
  await broker.connect({ username: "a", password: "b" });
});

test("access keys show whom they would cut off, also when they are reset", async ({ page, broker }) => {
  const client = await broker.connect();
  await client.subscribeAsync(["a", "b"]);
  await open(page, broker, "/settings?search=authentication_settings.allow_anonymous");
  await page
    .getByRole("row", { name: /^authentication_settings.allow_anonymous/ })
    .getByRole("button", { name: "Edit" })
    .click();
  await field(page, "Value").selectOption("false");
  await save(page);
  await answer(page, "Apply", "Connected clients1Refused when they reconnect1", "Cancel");
  await broker.connect();
  await save(page);
  await answer(page, "Apply", "Refused when they reconnect2");
  await button(page, "Done").click();
  await expect(broker.connect()).rejects.toThrow();

  await broker.api("PUT", "/configs", { "authorization.no_match": "allow" });
  await broker.api("POST", "/authorization/sources", { type: "built_in_database" });
  await page.goto(`${broker.url}/settings?search=authorization.no_match`);
  await page
    .getByRole("row", { name: /^authorization.no_match/ })
    .getByRole("button", { name: "Reset" })
    .click();
  await answer(page, "Reset", "authorization.no_match");
  await answer(page, "Apply", "revoked2 / 2Affected clients1 / 2", "Cancel");
  expect((await broker.api("GET", "/subscriptions")).data).toHaveLength(2);
});

test("Undo after a conflict restores the value that the save replaced", async ({ page, broker }) => {
  const key = "mqtt.max_inflight";
  await open(page, broker, `/settings?search=${key}`);
  await button(page, "Edit").first().click();
  await fill(page, { Value: "60" });
  await broker.api("PUT", "/configs", { [key]: 40 });
  await save(page);
  await expect(page.getByText("Someone else has changed this")).toBeVisible();
  await save(page);
  await button(page, "Undo").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  expect(broker.command("config", "get", key)).toBe("40");
});
