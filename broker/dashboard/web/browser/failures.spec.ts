import { expect } from "@playwright/test";
import { createServer } from "node:http";
import { expectAccessible, listen, open, test } from "./fixtures";

test("a device's pages show its rule errors, and link the actions that reject messages", async ({ page, broker }) => {
  const address = await listen(
    createServer((request, response) => response.writeHead(request.url === "/rows" ? 400 : 200).end("not a number")),
  );
  await broker.api("POST", "/connectors", { type: "http", name: "web", url: `http://${address}` });
  await broker.api("POST", "/actions", {
    type: "http",
    name: "store",
    connector: "web",
    parameters: { path: "/rows" },
    resource_opts: { hold_after_rejections: 0, reject_after: "infinity" },
  });
  await broker.api("POST", "/rules", { id: "heat", sql: 'SELECT payload.temp FROM "t"', actions: ["http:store"] });
  await broker.api("POST", "/rules", { id: "healthy", sql: 'SELECT topic FROM "t"', actions: [] });
  // The error's input is truncated, and its payload names another client.
  const payloads = { "s-1": '{"temp":"hot"}', "s-10": `{"clientid":"s-1",${"x".repeat(5000)}` };
  for (const [clientId, payload] of Object.entries(payloads))
    await (await broker.connect({ clientId })).publishAsync("t", payload, { qos: 1 });
  broker.command("devices", "enrol", "s-10", "--output", "devices.csv");
  await expect.poll(async () => (await broker.api("GET", "/actions/http:store/metrics")).metrics.dead_letters).toBe(1);

  const own = page.locator(".card", { hasText: "Rule errors of this client" });
  const all = page.locator(".card", { hasText: "Rules and actions with failures" });
  await open(page, broker, "/devices/detail?id=s-10");
  await expect(own.getByRole("link")).toHaveAttribute("href", "/rules/editor?id=heat");
  await expectAccessible(page);
  await page.goto(`${broker.url}/clients/detail?id=s-1&tab=why`);
  await expect(all.getByRole("link")).toHaveText(["heat", "http:store"]);
  await expect(own).toHaveCount(0);
  await all.getByRole("link", { name: "http:store" }).click();
  await expect(page.getByRole("heading", { name: "Dead letters" })).toBeVisible();

  await test.step("the rule's page shows and replays its own dead letter", async () => {
    await page.goto(`${broker.url}/rules/editor?id=heat`);
    await page.locator(".card", { hasText: "Recent errors" }).getByText("Details").click();
    await expect(page.getByText("Only the beginning of this input was kept.")).toBeVisible();
    const letters = page.locator(".card", { has: page.getByRole("heading", { name: "Dead letters" }) });
    await letters.getByRole("button", { name: "View" }).click();
    await expect(page.getByRole("dialog")).toContainText('"clientid": "s-10"');
    await page.keyboard.press("Escape");
    await broker.api("PUT", "/rules/heat", { sql: 'SELECT topic FROM "t"', actions: [] });
    await letters.getByRole("button", { name: "Replay" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Replay" }).click();
    await expect(letters).toContainText("No dead letters.");
  });

  await test.step("the alarm fits a phone", async () => {
    await page.setViewportSize({ width: 390, height: 800 });
    await expect
      .poll(() => broker.api("GET", "/alarms").then(JSON.stringify), { timeout: 90_000 })
      .toContain("dead_letters");
    await page.goto(`${broker.url}/alarms`);
    const table = page.locator(".table", { hasText: "dead_letters:http:store" });
    await expect.poll(() => table.evaluate((table) => table.scrollWidth - table.clientWidth)).toBe(0);
  });
});
