import { expect, type Page } from "@playwright/test";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { button, expectAccessible, field, fill, listen, open, save, setUp, test } from "./fixtures";

const node = (page: Page, title: string) => page.locator(".step", { has: page.getByText(title, { exact: true }) });

async function drop(page: Page, title: string, x: number, y: number) {
  await page
    .locator(".palette")
    .getByRole("button", { name: title })
    .dragTo(page.locator(".react-flow__pane"), { targetPosition: { x, y } });
  await expect(node(page, title)).toBeVisible();
}

const link = (page: Page, from: string, to: string) =>
  node(page, from).locator(".source").dragTo(node(page, to).locator(".target"), { steps: 4 });

async function writeSql(page: Page, sql: string) {
  await page.getByRole("textbox", { name: "SQL" }).press("Control+a");
  await page.keyboard.press("Backspace");
  await page.keyboard.insertText(sql);
}

test("a flow built by dragging delivers a message, and its edges count it", async ({ page, broker }) => {
  const bodies: unknown[] = [];
  const target = createServer(async (request, response) => {
    bodies.push(JSON.parse(await text(request)));
    response.end();
  });
  await once(target.listen(0, "127.0.0.1").unref(), "listening");
  await setUp(page, broker);

  await page.goto(`${broker.url}/connectors`);
  await button(page, "Add connector").click();
  await page.getByRole("button", { name: /^HTTP/ }).click();
  await fill(page, { Name: "web", URL: `http://127.0.0.1:${(target.address() as AddressInfo).port}` });
  await button(page, "Test connection").click();
  await expect(page.getByText("The connection works.")).toBeVisible();
  await button(page, "Save").click();
  await expect(page.getByRole("cell", { name: "web", exact: true })).toBeVisible();
  await page.getByRole("link", { name: "Actions" }).click();
  await button(page, "Add action").click();
  await page.getByRole("button", { name: /^HTTP.*web/ }).click();
  await fill(page, { Name: "hook" });
  await button(page, "Save").click();
  await expect(page.getByRole("cell", { name: "hook", exact: true })).toBeVisible();

  await page.getByRole("link", { name: "Flows" }).click();
  await button(page, "New flow").click();
  await drop(page, "Topic", 160, 100);
  await fill(page, { "Topic filter": "sensors/#" });
  await drop(page, "Filter", 480, 200);
  await fill(page, { Expression: "payload.temperature", Value: "30" });
  await drop(page, "Transform", 160, 360);
  await fill(page, { Expression: "payload.temperature", Name: "celsius" });
  await drop(page, "Action", 480, 460);
  await field(page, "Action").selectOption("http:hook");
  await link(page, "Topic", "Filter");
  await link(page, "Filter", "Transform");
  await link(page, "Transform", "Action");
  await expect(page.locator(".react-flow__edge")).toHaveCount(3);
  await button(page, "Undo").click();
  await expect(page.locator(".react-flow__edge")).toHaveCount(2);
  await button(page, "Redo").click();

  await button(page, "Test").click();
  await button(page, "Run test").click();
  await expect(page.getByText('"celsius": 31.5')).toBeVisible();
  await page.keyboard.press("Escape");
  await fill(page, { "Flow name": "heat" });
  await button(page, "Save").click();
  await expect(page.getByRole("heading", { name: "heat" })).toBeVisible();
  expect(await broker.api("GET", "/rules/heat")).toMatchObject({
    sql: 'SELECT payload.temperature AS celsius\nFROM "sensors/#"\nWHERE payload.temperature > 30',
    actions: ["http:hook"],
  });

  const client = await broker.connect();
  for (const temperature of [20, 35])
    await client.publishAsync("sensors/1", JSON.stringify({ temperature }), { qos: 1 });
  await expect.poll(() => bodies).toEqual([{ celsius: 35 }]);
  await expect
    .poll(async () => (await page.locator(".traffic .muted").allTextContents()).sort())
    .toEqual(["Σ 1", "Σ 1", "Σ 2"]);
  await expectAccessible(page);
  target.close();
});

test("the editor marks an error, and SQL written by hand opens on the canvas", async ({ page, broker }) => {
  await setUp(page, broker);
  await page.goto(`${broker.url}/rules/editor`);
  await writeSql(page, 'SELECT no_such(1) FROM "t/#"');
  await expect(page.locator(".cm-lintRange-error")).toHaveText("no_such");
  await writeSql(page, 'SELECT topic FROM "t/#" WHERE qos = 1');
  await fill(page, { Name: "by_hand" });
  await button(page, "Save").click();
  await expect(page.getByRole("heading", { name: "by_hand" })).toBeVisible();
  await expectAccessible(page);

  await page.getByRole("link", { name: "Flows" }).click();
  await node(page, "by_hand").click();
  await expect(page.locator(".step")).toHaveText(["Topict/#", "Filterqos = 1", "Transformtopic"]);

  await test.step("its export can be imported", async () => {
    const download = page.waitForEvent("download");
    await button(page, "Export").click();
    await button(page, "Import").click();
    await page.locator("input[type=file]").setInputFiles(await (await download).path());
    await page.getByRole("dialog").getByRole("button", { name: "Import" }).click();
    await expect(page.getByRole("dialog")).toHaveCount(0);
  });
});

test("a flow creates its connector and its action in place", async ({ page, broker }) => {
  const bodies: unknown[] = [];
  const address = await listen(
    createServer(async (request, response) => {
      bodies.push(JSON.parse(await text(request)));
      response.end();
    }),
  );
  await open(page, broker, "/flows");
  await button(page, "New flow").click();
  await drop(page, "Topic", 160, 100);
  await fill(page, { "Topic filter": "sensors/#" });
  await drop(page, "Action", 480, 300);
  await button(page, "New action").click();
  await page.getByRole("button", { name: /^HTTP/ }).click();
  await fill(page.getByRole("dialog"), { Name: "web", URL: `http://${address}` });
  await save(page);
  await fill(page.getByRole("dialog", { name: /^Add action/ }), { Name: "hook" });
  await save(page);
  await expect(field(page, "Action")).toHaveValue("http:hook");
  await link(page, "Topic", "Action");
  await fill(page, { "Flow name": "relay" });
  await button(page, "Save").click();
  await expect(page.getByRole("heading", { name: "relay" })).toBeVisible();
  await (await broker.connect()).publishAsync("sensors/1", "on", { qos: 1 });
  await expect.poll(() => bodies).toMatchObject([{ topic: "sensors/1", payload: "on" }]);
});

test("a refused flow changes nothing, and points at its node", async ({ page, broker }) => {
  const republish = (topic: string) => [{ function: "republish", args: { topic } }];
  await broker.api("PUT", "/flows/f", [
    { id: "a", sql: 'SELECT *\nFROM "t"\nWHERE qos > 0', actions: republish("first") },
    { id: "b", sql: 'SELECT topic\nFROM "t"', actions: republish("second"), enable: false },
  ]);
  await open(page, broker, "/flows/designer?id=f");
  await expect(page.locator(".step", { hasText: "Disabled" })).toHaveText([/^Transform/, /second$/]);
  await node(page, "Filter").click();
  await fill(page, { Value: "1" });
  await node(page, "Transform").click();
  await fill(page, { Expression: "no_such(1)" });
  await node(page, "Topic").click();
  await button(page, "Save").click();
  await expect(field(page, "Expression")).toHaveValue("no_such(1)");
  expect(await broker.api("GET", "/rules/a")).toMatchObject({ sql: expect.stringContaining("qos > 0") });

  await fill(page, { Expression: "clientid" });
  await button(page, "Save").click();
  await expect(page.getByText("Unsaved changes")).toHaveCount(0);
  expect(await broker.api("GET", "/flows/f")).toMatchObject([
    { id: "a", sql: expect.stringContaining("qos > 1"), enable: true },
    { id: "b", sql: expect.stringContaining("clientid"), enable: false },
  ]);
});

test("a test's result goes when its statement or its message is replaced", async ({ page, broker }) => {
  await open(page, broker, "/rules/editor");
  const result = page.getByText('"temperature": 31.5').and(page.locator("pre"));
  await button(page, "Run test").click();
  await expect(result).toBeVisible();
  await writeSql(page, 'SELECT payload.temperature AS temperature FROM "sensors/#"');
  await expect(result).toHaveCount(0);

  await button(page, "Run test").click();
  await expect(result).toBeVisible();
  const watching = page.waitForResponse(/\/watch\?/);
  await button(page, "Capture a live message").click();
  await watching;
  await (await broker.connect()).publishAsync("sensors/2", "{}", { qos: 1 });
  await expect(field(page, "Topic")).toHaveValue("sensors/2");
  await expect(result).toHaveCount(0);
});

test("a test runs with the flags and the username of the captured message", async ({ page, broker }) => {
  await broker.api("POST", "/rules", { id: "r", sql: 'SELECT flags.retain AS r, qos, username FROM "t"', actions: [] });
  await open(page, broker, "/rules/editor?id=r");
  for (const username of ["joe", undefined]) {
    const clientId = username ?? "anonymous";
    const watching = page.waitForResponse(/\/watch\?/);
    await button(page, "Capture a live message").click();
    await watching;
    await (await broker.connect({ clientId, username })).publishAsync("t", "{}", { qos: 2, retain: true });
    await expect(field(page, "Client ID")).toHaveValue(clientId);
    await button(page, "Run test").click();
    expect(JSON.parse(await page.locator("pre").innerText())).toEqual({ r: true, qos: 2, username: username ?? null });
  }
});
