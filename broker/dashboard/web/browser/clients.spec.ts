import { expect } from "@playwright/test";
import { answer, button, field, fill, open, PASSWORD, setUp, test } from "./fixtures";

test("a client ID with markup stays text, and the client can be kicked", async ({ page, broker }) => {
  const clientId = '<img src=x onerror="alert(1)">/../%2F?#';
  const client = await broker.connect({ clientId });
  await client.subscribeAsync("<b>bold</b>");
  await broker.connect({ clientId: "other" });
  await setUp(page, broker);
  await page.getByRole("link", { name: "Clients" }).click();
  await expect(page.getByRole("link", { name: "other" })).toBeVisible();
  await field(page, "Client ID").pressSequentially("onerror");
  await expect(page.getByRole("link", { name: "other" })).toHaveCount(0);
  await page.getByRole("link", { name: clientId }).click();
  await page.reload();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(clientId);
  await expect(page.getByRole("cell", { name: "<b>bold</b>" })).toBeVisible();
  await expect(page.locator("main img")).toHaveCount(0);

  await button(page, "Kick").click();
  await page.getByRole("dialog").getByRole("button", { name: "Kick" }).click();
  await expect.poll(() => client.connected).toBe(false);
});

test("a client is disconnected and keeps its session", async ({ page, broker }) => {
  const client = await broker.connect({ clientId: "a/b", ...PERSISTENT });
  await open(page, broker, "/clients");
  await button(page, "Disconnect").click();
  await answer(page, "Disconnect", "queued messages stay");
  await expect.poll(() => client.connected).toBe(false);
  expect((await broker.api("GET", "/clients/a%2Fb")).connected).toBe(false);
});

test("the MQTT client receives what it publishes", async ({ page, broker }) => {
  await setUp(page, broker);
  await page.goto(`${broker.url}/mqtt-client`);
  await button(page, "Connect").click();
  await button(page, "Subscribe").click();
  await expect(button(page, "Remove")).toBeVisible();
  await fill(page, { Payload: "<i>hello</i>" });
  await button(page, "Publish").click();
  await expect(page.getByRole("row", { name: /Received demo\/1 0 <i>hello<\/i>/ })).toBeVisible();
});

test("a backlog leads to its messages on disk, and a stalled or refused client to the reason", async ({
  page,
  broker,
}) => {
  const away = await broker.connect({
    clientId: "away",
    username: "bob",
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
  });
  await away.subscribeAsync(["t", "u"], { qos: 1 });
  await away.endAsync();
  await expect.poll(async () => (await broker.api("GET", "/clients/away")).connected).toBe(false);
  // It never acknowledges.
  const stalled = await broker.connect({
    clientId: "..",
    properties: { receiveMaximum: 5 },
    keepalive: 0,
    customHandleAcks: () => null,
  });
  await stalled.subscribeAsync("u", { qos: 1 });
  const publisher = await broker.connect({ clientId: "a" });
  for (let n = 0; n < 60; n += 1) await publisher.publishAsync(n < 8 ? "u" : "t", `reading ${n}`, { qos: 1 });
  await broker.api("POST", "/banned", { as: "clientid", who: "intruder" });
  await expect(broker.connect({ clientId: "intruder" })).rejects.toThrow();
  await open(page, broker, "/clients?sort=mqueue_len");
  await expect(page.locator("td:first-child")).toHaveText(["away", "..", "a"]);
  await expect(page.getByRole("row", { name: /^away/ })).toContainText("bob");
  await page.getByRole("link", { name: "60", exact: true }).click();
  await expect(page.getByRole("cell", { name: "reading 0" })).toBeVisible();
  await button(page, "Next").click();
  await page.getByRole("row", { name: "reading 59" }).getByRole("button", { name: "View" }).click();
  await expect(page.getByRole("dialog").locator("pre")).toHaveText("reading 59");

  await page.goto(`${broker.url}/clients/detail?id=..&tab=why`);
  await expect(page.getByText("5 / 5", { exact: true })).toBeVisible();
  await expect(page.locator(".banner.warn")).toContainText("5 of at most 5");
  await page.getByRole("link", { name: "Sessions" }).click();
  await fill(page, { "Client ID": "intruder" });
  await page.getByRole("link", { name: "See whether intruder was refused" }).click();
  await expect(page.getByRole("cell", { name: "Connection refused · Banned" })).toBeVisible();
});

test("the retained tree counts and searches all topics, also in a narrow window", async ({ page, broker }) => {
  const client = await broker.connect();
  for (let n = 0; n < 1500; n += 1) client.publish(`devices/${n}`, "x", { retain: true });
  for (const topic of ["site/北京/温度", ".."]) await client.publishAsync(topic, "x", { retain: true, qos: 1 });
  await expect.poll(async () => (await broker.api("GET", "/mqtt/retainer/messages?limit=2000")).data.length).toBe(1502);
  await page.setViewportSize({ width: 390, height: 800 });
  await open(page, broker, "/retained");
  await expect(page.locator("summary")).toHaveText(["devices/ 1,500", "site/ 1"]);
  expect((await page.getByRole("heading", { level: 1 }).boundingBox())?.height).toBeLessThan(40);
  await page.getByText("devices/").click();
  await button(page, "Show more").click();
  await expect(page.locator("button[aria-label^='devices/']")).toHaveCount(200);
  await button(page, "..").click();
  await expect(page.locator("pre")).toHaveText("x");
  await button(page, "Delete").click();
  await answer(page, "Delete", "cannot be undone");
  await expect(button(page, "..")).toHaveCount(0);
  await fill(page, { "Text, or prefix/#": "北京" });
  await expect(button(page, "site/北京/温度")).toBeVisible();
});

test("a drop leads to its reason and its client, also in Chinese", async ({ page, broker }) => {
  const client = await broker.connect({ clientId: "small", properties: { maximumPacketSize: 200 } });
  await client.subscribeAsync("firmware");
  await broker.api("POST", "/publish", { topic: "firmware", payload: "x".repeat(500) });
  await open(page, broker, "/");
  await page.getByRole("link", { name: "Dropped", exact: true }).click();
  await page
    .getByRole("row", { name: /^Message too large.*firmware/ })
    .getByRole("link", { name: "small" })
    .click();
  await expect(page.getByRole("heading", { name: "small" })).toBeVisible();
  await button(page, "中文").click();
  await expect(page.getByText("消息超过了客户端的最大报文长度。")).toBeVisible();
  await expect(page.locator(".banner.good")).toContainText("连接到 tcp:default");
});

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

test("frequent drops have a sample with its client and topic", async ({ page, brokers }) => {
  const broker = brokers();
  await broker.start({ "mqtt.mqueue_store_qos0": "false" });
  const away = await broker.connect({ clientId: "away", ...PERSISTENT });
  await away.subscribeAsync("news", { qos: 1 });
  await away.endAsync();
  await expect.poll(async () => (await broker.api("GET", "/clients/away")).connected).toBe(false);
  const client = await broker.connect({ clientId: "meter" });
  await client.subscribeAsync("echo", { qos: 0, nl: true });
  for (const topic of ["news", "echo", "typo"]) await client.publishAsync(topic, "x");
  await client.publishAsync("typo", "x", { qos: 1 });
  await client.endAsync();
  await open(page, broker, "/");
  await page.getByRole("link", { name: "Dropped", exact: true }).click();
  for (const name of [
    /^No subscribers.*meter typo Sample/,
    /^No Local.*meter echo Sample/,
    /^QoS 0 to an offline.*away news Sample/,
  ])
    await expect(page.getByRole("row", { name })).toBeVisible();
});

test("an offline session shows its last address, which is unknown after a restart", async ({ page, broker }) => {
  const address = async () => (await broker.api("GET", "/clients/away")).last_ip_address;
  for (let round = 0; round < 2; round += 1) {
    const client = await broker.connect({ clientId: "away", ...PERSISTENT });
    await client.subscribeAsync("t", { qos: 1 });
    expect(await address()).toBeUndefined();
    await client.endAsync();
    await expect.poll(address).toBe("127.0.0.1");
  }
  await setUp(page, broker);
  await page.goto(`${broker.url}/clients`);
  await expect(page.getByRole("row", { name: /^away/ })).toContainText("127.0.0.1");
  await page.getByRole("link", { name: "away" }).click();
  await expect(page.locator("main")).toContainText("Address127.0.0.1");

  await broker.kill();
  await broker.start();
  await page.goto(`${broker.url}/clients/detail?id=away`);
  await fill(page, { Username: "admin", Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(page.locator("main")).toContainText("AddressUnknown");
});

test("the MQTT client never shows a denied message as sent", async ({ page, broker }) => {
  await broker.api("POST", "/authorization/sources", { type: "file", rules: "allow all publish open" });
  await open(page, broker, "/mqtt-client");
  await button(page, "Connect").click();
  await fill(page, { Topic: "open" });
  await button(page, "Publish").click();
  await fill(page, { Topic: "closed" });
  await button(page, "Publish").click();
  await expect(page.getByRole("alert")).toContainText("The ACL applies to this client too");
  await field(page, "QoS").last().selectOption("0");
  await button(page, "Publish").click();
  await expect(page.locator("tbody tr")).toHaveText([/Unconfirmedclosed/, /Sentopen/]);
});

test("the diagnosis of a client without a session stays on screen during a poll", async ({ page, broker }) => {
  await open(page, broker, "/clients/detail?id=gone");
  const diagnosis = await page.getByText("Nothing is queued for it.").elementHandle();
  for (let poll = 0; poll < 2; poll += 1) await page.waitForResponse("**/clients/gone");
  expect(await diagnosis?.evaluate((element) => element.isConnected)).toBe(true);
});

test("a rule that allows topics by client ID has a warning, unless passwords belong to client IDs", async ({
  page,
  broker,
}) => {
  const topic = "devices/${clientid}/#";
  const authenticator = { mechanism: "password_based", backend: "built_in_database" };
  await broker.api("POST", "/authentication", authenticator);
  await broker.api("POST", "/authorization/sources", { type: "file", rules: `allow all publish ${topic}` });
  const warning = page.getByRole("link", { name: "Enrol devices to bind" });
  await open(page, broker, "/authorization");
  await expect(warning).toBeVisible();
  await page.goto(`${broker.url}/acl?tab=all`);
  await button(page, "Add rule").click();
  await fill(page, { "Topic filter": topic });
  await button(page, "Save").click();
  await expect(warning).toBeVisible();
  await broker.api("PUT", "/authentication/password_based:built_in_database", {
    ...authenticator,
    user_id_type: "clientid",
  });
  await button(page, "Enable the rules").click();
  await expect(warning).toHaveCount(0);
});
