import { expect } from "@playwright/test";
import { answer, button, expectAccessible, open, test } from "./fixtures";

test("a mistyped ACL rule shows in the preview, and critical alarms lead to their causes", async ({ page, broker }) => {
  await broker.api("POST", "/authorization/sources", { type: "built_in_database", enable: false });
  await broker.api("POST", "/authorization/sources/built_in_database/rules/all", {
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
  const alarm = page.getByRole("alert").filter({ hasText: "Publishes fail" });
  await expect(alarm).toContainText("Top reason: The client is not authorized. Example: client meter, topic sensors/1");
  await expect(alarm.getByRole("link")).toHaveAttribute("href", "/drops");
  await expect(page.getByRole("link", { name: "Rule failing: sum" })).toHaveAttribute("href", "/rules/editor?id=sum");
  await expect(page.getByRole("row", { name: /This node/ })).toContainText("Failing");
  await expectAccessible(page);

  await page.getByRole("link", { name: "rule_failing:sum" }).click();
  await expect(page.getByRole("row", { name: /Rule failing/ })).toContainText(/SQL error.*Critical/);
  await page.goto(`${broker.url}/authorization`);
  await expect(page.getByRole("main")).toContainText(/Denied in total[1-9]/);
});
