import { expect } from "@playwright/test";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { fieldLabels, isHelpful, labelKey } from "../src/forms/labels";
import { fieldsOf } from "../src/forms/schema";
import { answer, button, expectAccessible, field, fill, listen, open, save, test } from "./fixtures";

test("a rejecting target shows everywhere, and its dead letters are replayed and purged", async ({ page, broker }) => {
  let status = 400;
  const accepted: unknown[] = [];
  const address = await listen(
    createServer(async (request, response) => {
      const body = await text(request);
      if (request.url !== "/bad") return response.end();
      if (status === 200) accepted.push(JSON.parse(body));
      response.writeHead(status).end("temp is not a number");
    }),
  );
  await broker.api("POST", "/connectors", { type: "http", name: "web", url: `http://${address}` });
  for (const name of ["good", "bad"])
    await broker.api("POST", "/actions", {
      type: "http",
      name,
      connector: "web",
      parameters: { path: `/${name}` },
      resource_opts: { hold_after_rejections: 0, reject_after: "infinity" },
    });
  await broker.api("POST", "/rules", {
    id: "heat",
    sql: 'SELECT payload FROM "t"',
    actions: ["http:good", "http:bad"],
  });
  const client = await broker.connect();
  const publish = (payload: string) => client.publishAsync("t", payload, { qos: 1 });
  await publish("hot");

  await open(page, broker, "/actions");
  await expect(page.getByRole("row", { name: /^bad/ })).toContainText(/Failing.*temp is not a number/);
  await page.getByRole("row", { name: /^good/ }).getByRole("switch").press("Space");
  await answer(page, "Disable", "is discarded", "Cancel");
  await page.getByRole("link", { name: "Rules" }).click();
  await expect(page.getByRole("row", { name: /^heat/ })).toContainText("http:good Connectedhttp:bad Failing");
  await page.getByRole("link", { name: "Flows" }).click();
  const node = (name: string) => page.locator(".step", { hasText: `http:${name}` });
  await expect(node("bad")).toContainText("Failing · 1 failed");
  await expect(node("good").locator(".note")).toHaveText("Connected");
  await expect(page.locator(".traffic .bad")).toHaveText(["Not delivered"]);

  await node("bad").click();
  await expect(page.getByRole("cell", { name: "temp is not a number" })).toBeVisible();
  await expectAccessible(page);
  await button(page, "View").click();
  await expect(page.getByText('"payload": "hot"')).toBeVisible();
  await page.keyboard.press("Escape");
  await button(page, "Purge").click();
  await answer(page, "Purge", "(1)");
  await expect(page.getByText("No dead letters.")).toBeVisible();
  await publish("warm");
  await expect(button(page, "View")).toBeVisible();
  status = 200;
  await button(page, "Replay").click();
  await answer(page, "Replay", "(1)");
  await expect.poll(() => accepted).toEqual([{ payload: "warm" }]);

  status = 503;
  await publish("cold");
  await page.getByRole("link", { name: "Flows" }).click();
  await expect(node("bad")).toContainText(/Disconnected.*503/);
  await page.getByRole("link", { name: "Connectors" }).click();
  await expect(page.getByRole("row", { name: /^web/ })).toContainText("503");
  await test.step("its alarm is translated", async () => {
    await page.goto(`${broker.url}/alarms`);
    await button(page, "中文").click();
    await expect(page.locator(".status", { hasText: /动作.*http:bad/ })).toBeVisible({ timeout: 90_000 });
    await button(page, "EN").click();
    await expect(page.getByRole("heading", { name: "Alarms" })).toBeVisible();
  });
  await page.goto(`${broker.url}/flows`);
  await expect(node("good").locator(".note")).toContainText(/onnected/);
  await broker.kill();
  await expect(node("good").locator(".note")).toHaveText("Unknown");
  await expect(page.locator(".traffic")).toHaveCount(0);
});

test("a rule creates its connector and its action in place", async ({ page, broker }) => {
  await open(page, broker, "/rules/editor");
  await fill(page, { Name: "relay" });
  await field(page, "Add action").selectOption("Action");
  await button(page, "New action").click();
  await page.getByRole("button", { name: /^MQTT/ }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.locator("label:visible")).toHaveText(["Name *", "Server *", "Protocol", "Username", "Password"]);
  await dialog.getByLabel("Name *").fill("self");
  await fill(page, { Server: broker.mqttUrl });
  await save(page);
  await dialog.getByLabel("Topic *").fill("copies");
  await dialog.getByLabel("Name *").fill("copy");
  await save(page);
  await expect(field(page, "Action")).toHaveValue("mqtt:copy");
  await button(page, "Save").click();
  await expect(page.getByRole("heading", { name: "relay" })).toBeVisible();
  expect((await broker.api("GET", "/rules/relay")).actions).toEqual(["mqtt:copy"]);
});

test("every field of every connector has a label, and its help has a translation", async ({ broker }) => {
  const fields = (await broker.api("GET", "/connector_schemas"))
    .flatMap(({ connector, action, source }) => [connector, action, source])
    .flatMap((schema) => fieldsOf(schema ?? {}))
    .filter(({ name }) => name !== "connector" && name !== "enable");
  const labels = fieldLabels();
  const zh = JSON.parse(readFileSync("src/locale/zh-connectors.json", "utf8"));
  expect(fields.length).toBeGreaterThan(100);
  expect
    .soft(
      fields.map(({ name }) => labelKey(name)).filter((key) => !labels.has(key)),
      "src/forms/labels.ts",
    )
    .toEqual([]);
  expect(
    fields.map(({ help }) => help).filter((help) => isHelpful(help) && !zh[help]),
    "src/locale/zh-connectors.json",
  ).toEqual([]);
});
