import { expect } from "@playwright/test";
import { createServer } from "node:net";
import { answer, button, expectAccessible, listen, open, test } from "./fixtures";

test("a mistyped ACL rule shows in the preview, and critical alarms lead to their causes", async ({ page, broker }) => {
  await broker.api("POST", "/authorization/sources/built_in_database/rules/all?staged=true", {
    rules: [{ permission: "allow", action: "publish", topic: "sensor/#" }],
  });
  await broker.api("POST", "/rules", { id: "sum", sql: 'SELECT 1 div 0 AS n FROM "sensors/#"', actions: [] });
  const client = await broker.connect({ clientId: "meter" });
  const timer = setInterval(() => client.connected && client.publish("sensors/1", "21"), 50);
  client.on("close", () => clearInterval(timer));

  await open(page, broker, "/acl");
  await button(page, "Enable the rules").click();
  await answer(page, "Apply", /Publishers that would be denied1 \/ 1.*meter → sensors\/1/);

  await page.getByRole("link", { name: "Overview" }).first().click();
  const alarm = page.getByRole("status").filter({ hasText: "Publishes denied" });
  await expect(alarm).toContainText("Top reason: The client is not authorized. Example: client meter, topic sensors/1");
  await expect(alarm.getByRole("link")).toHaveAttribute("href", "/drops");
  await expect(page.getByRole("link", { name: "Rule failing: sum" })).toHaveAttribute("href", "/rules/editor?id=sum");
  const node = page.getByRole("row", { name: /This node/ });
  await expect(node).toContainText("Failing");
  await expect(node.getByRole("link")).toHaveText("rule_failing:sum");
  await expectAccessible(page);

  await page.getByRole("link", { name: "rule_failing:sum" }).click();
  await expect(page.getByRole("row", { name: /Rule failing/ })).toContainText(/SQL error.*Critical/);
  await page.goto(`${broker.url}/authorization`);
  await expect(page.getByRole("main")).toContainText(/Denied in total[1-9]/);
});

test("the overview shows usage against limits, and what waits for a bridge", async ({ page, broker }) => {
  await broker.api("PUT", "/configs", { "listeners.tcp.default.max_connections": 4 });
  const url = `http://${await listen(createServer((socket) => socket.destroy()))}`;
  await broker.api("POST", "/connectors", { type: "http", name: "c", url });
  await broker.api("POST", "/actions", { type: "http", name: "a", connector: "c", parameters: {} });
  await broker.api("POST", "/rules", { id: "r", sql: 'SELECT * FROM "in"', actions: ["http:a"] });
  const client = await broker.connect();
  for (let sent = 0; sent < 3; sent++) await client.publishAsync("in", "x", { qos: 1 });

  await open(page, broker, "/");
  await expect(page.getByRole("main")).toContainText("Queued33 for bridges");
  const card = page.locator("section", { hasText: "Resource usage" });
  await expect(card).toContainText("Connections25%1 / 4tcp:default");
  await expect(card).toContainText(/Memory\d+%[\d.]+ MiB \/ .*Disk.*Session queues0%0 B \/ .*256 MiBhttp:a/);
  await expect(page.getByRole("cell").filter({ has: page.getByLabel("Busy") })).toHaveText(/^\d\d?%$/);
  await expectAccessible(page);

  const [own] = await broker.api("GET", "/nodes");
  const full = { ...own, node: "full", usage: [{ resource: "disk", used: 0, limit: 0 }] };
  const json = [own, full, { ...own, node: "old", version: "0.5.0", usage: undefined }];
  await page.route("**/api/v5/nodes", (route) => route.fulfill({ json }));
  await expect(card).toContainText("Disk100%No room leftFullest node: full");
  await expect(card).toContainText("Unknown for old");
  await expect(page.getByRole("row", { name: /^old/ })).toContainText(/Running.*MiB resident–/);
});
