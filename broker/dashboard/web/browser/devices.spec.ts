import { expect } from "@playwright/test";
import { answer, button, expectAccessible, field, fill, open, save, test } from "./fixtures";

test("a departed device is found behind thousands of others, and is revoked and enrolled again", async ({
  page,
  broker,
}) => {
  const id = "温度 <b>%2F&";
  // More than the API examines in one request.
  const ids = Array.from({ length: 5100 }, (_, index) => `d${1000 + index}`);
  await broker.api("POST", "/devices", { ids });
  const [{ password }] = (await broker.api("POST", "/devices", { ids: [id] })).data;
  const connect = (password: string) => broker.connect({ clientId: id, username: id, password });
  (await connect(password)).stream.destroy();
  await expect.poll(async () => (await broker.api("GET", `/devices/${encodeURIComponent(id)}`)).state).toBe("offline");

  await open(page, broker, "/devices");
  const names = page.locator("td:first-child");
  await button(page, "Next").click();
  await expect(names).toHaveText(ids.slice(50, 100));
  await button(page, "Enrol devices").click();
  await fill(page, { Prefix: "d", "First number": "6099", "Number of devices": "2" });
  await button(page, "Enrol").click();
  await expect(page.getByRole("dialog")).toContainText("`d6099` already exists");
  await page.getByRole("switch").press("Space");
  await button(page, "Enrol").click();
  await answer(page, "Replace", "cannot log in", "Cancel");
  await button(page, "Cancel").click();

  await field(page, "Any status").selectOption("Missing for an hour");
  await expect(page.getByText("Nothing matches.")).toBeVisible();
  await page.goto(page.url().replace("=1h", "=1ms"));
  await expect(names).toHaveText([id]);
  await page.getByRole("row", { name: "Connection lost" }).getByRole("link").click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(id);
  await expectAccessible(page);

  await button(page, "Revoke").click();
  await answer(page, "Revoke", id);
  await expect(page.getByText("Revoked at")).toBeVisible();
  await button(page, "Enrol again").click();
  await answer(page, "Enrol again", "lift its revocation");
  await connect(await page.getByRole("dialog").locator(".mono").innerText());
  await expect(connect(password)).rejects.toThrow();
});

test("devices are removed by prefix and one by one, after a preview", async ({ page, broker }) => {
  await broker.api("POST", "/devices", { ids: ["a1", "a2", "b1", "b2"] });
  await broker.api("POST", "/publish", { topic: "d/a1/status", payload: "on", qos: 1, retain: true });
  await open(page, broker, "/devices");
  const names = page.locator("td:first-child");
  await button(page, "Remove devices").click();
  await button(page, "Preview").click();
  const form = page.getByRole("dialog");
  await expect(form).toContainText("Enter either");
  await form.getByLabel("ID prefix").fill("a");
  await form.getByLabel("Retained messages").fill("d/${clientid}/#");
  await button(page, "Preview").click();
  await answer(page, "Remove", "a1, a2", "Cancel");
  expect((await broker.api("GET", "/devices")).data).toHaveLength(4);
  await button(page, "Preview").click();
  await expect(page.getByText("a1, a2")).toBeVisible();
  await broker.api("POST", "/devices", { ids: ["a3"] });
  await answer(page, "Remove", "a1, a2");
  await expect(form).toContainText("Someone else has changed this");
  await button(page, "Preview").click();
  await answer(page, "Remove", "Retained messages1");
  await expect(names).toHaveText(["b1", "b2"]);
  expect((await broker.api("GET", "/mqtt/retainer/messages?topic=d/%23")).data).toEqual([]);

  await page.getByRole("link", { name: "b1" }).click();
  await button(page, "Remove").click();
  await button(page, "Preview").click();
  await answer(page, "Remove", "b1");
  await expect(names).toHaveText(["b2"]);
});

test("enrolment warns of a lockout if the only authenticator is disabled", async ({ page, broker }) => {
  await broker.api("POST", "/authentication", { mechanism: "jwt", secret: "s".repeat(32), enable: false });
  await open(page, broker, "/devices");
  await button(page, "Enrol devices").click();
  await fill(page, { "Number of devices": "1" });
  await button(page, "Enrol").click();
  await answer(page, "Apply", "no authenticator knows");
  await expect(page.getByText("every client now needs credentials")).toBeVisible();
  await expect(page.getByRole("link", { name: "Confine each device" })).toHaveAttribute("href", "/acl?tab=all");
});

test("a command to an MQTT 3 client needs a response topic, and a failure replaces the last reply", async ({
  page,
  broker,
}) => {
  const client = await broker.connect({ clientId: "pump", protocolVersion: 4 });
  await client.subscribeAsync(["all/commands", "pump/commands"]);
  client.once("message", () => client.publish("pump/replies", Buffer.from([0xff, 0])));
  await open(page, broker, "/clients/detail?id=pump&tab=request");
  await expect(field(page, "Topic")).toHaveValue("pump/commands");
  await expect(field(page, "Response topic")).toHaveAttribute("required");
  async function send(values: Record<string, string>) {
    await fill(page, values);
    await button(page, "Send and await reply").click();
  }
  await page.getByText("Advanced").click();
  await send({ "Response topic": "pump/replies", Timeout: "1m" });
  await expect(page.locator("pre")).toHaveText("ff 00");
  // On a busy machine, the time can run out before the command is sent.
  await expect(async () => {
    await send({ Timeout: "1s" });
    await expect(page.locator("form")).toContainText(/no reply/i);
  }).toPass();
  await expect(page.locator("pre")).toHaveCount(0);
});

test("a command with a timeout can be queued for a sleeping device instead", async ({ page, broker }) => {
  const client = await broker.connect({ clientId: "lock", clean: false, properties: { sessionExpiryInterval: 3600 } });
  await client.subscribeAsync("lock/commands", { qos: 1 });
  await client.endAsync();
  await open(page, broker, "/clients/detail?id=lock&tab=request");
  await page.getByText("Advanced").click();
  await fill(page, { Topic: "lock/commands", Timeout: "1s", "Wait for a sleeping device": "1h" });
  await expect(field(page, "Timeout")).toBeDisabled();
  await button(page, "Send and await reply").click();
  await expect(button(page, "Withdraw")).toBeVisible();
});

test("an operator enrols a tenant's device and makes its key, whose login shows only that tenant", async ({
  page,
  brokers,
}) => {
  const broker = brokers();
  await broker.start({ "tenants.attribute": "tenant", "tenants.isolate": "true" });
  await broker.api("POST", "/devices?tenant=globex", { ids: ["theirs"] });
  await open(page, broker, "/devices?tenant=acme");
  await button(page, "Enrol devices").click();
  await fill(page, { "Number of devices": "1" });
  await button(page, "Enrol").click();
  await expect(page.getByRole("dialog")).toContainText("tenant:acme:sensor-1");

  await page.goto(`${broker.url}/api-keys`);
  await button(page, "Add API key").click();
  await fill(page.getByRole("dialog"), { Name: "acme", Tenant: "acme" });
  await save(page);
  const [, secret] = (await page.getByText(/^acme:\w+$/).innerText()).split(":");
  await page.keyboard.press("Escape");
  await button(page, "admin").click();
  await button(page, "Log out").click();
  await fill(page, { Username: "acme", Password: secret });
  await button(page, "Log in").click();
  await expect(page.locator("nav a")).toHaveText(["Clients", "Sessions", "Devices", "Retained messages", "Usage"]);
  await page.getByRole("link", { name: "Usage" }).click();
  await expect(page.getByText("Queued bytes")).toBeVisible();
  await page.getByRole("link", { name: "Devices" }).click();
  await expect(page.locator("td:first-child")).toHaveText(["sensor-1"]);
});
