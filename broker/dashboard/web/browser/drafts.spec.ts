import { expect, type Page } from "@playwright/test";
import { button, field, fill, open, PASSWORD, save, test } from "./fixtures";

/** Does something that must ask whether to discard changes, and answers. */
async function asked(page: Page, choice: "accept" | "dismiss", action: () => Promise<unknown>) {
  await Promise.all([page.waitForEvent("dialog").then((dialog) => dialog[choice]()), action()]);
}

test("a filled form outlasts Escape and the end of the login", async ({ page, broker }) => {
  const token = await open(page, broker, "/bans");
  await button(page, "Add ban").click();
  await fill(page, { Value: "intruder" });
  await asked(page, "dismiss", () => page.keyboard.press("Escape"));
  await page.request.post(`${broker.url}/api/v5/logout`, { headers: { Authorization: `Bearer ${token}` } });
  // Not a click, because a poll may notice first and cover the button.
  await page.locator("form", { has: field(page, "Value") }).dispatchEvent("submit");
  await expect(page.getByText("Log in again to continue")).toBeVisible();
  await fill(page, { Password: PASSWORD });
  await button(page, "Log in").click();
  await save(page);
  await expect(page.getByRole("cell", { name: "intruder" })).toBeVisible();
});

test("a flow warns of unquoted text, and outlasts Back and the end of the login", async ({ page, broker }) => {
  const token = await open(page, broker, "/flows");
  await button(page, "New flow").click();
  await button(page, "Filter").click();
  await fill(page, { Expression: "payload.state", Value: "open" });
  await expect(page.locator(".step")).toContainText("open is not a column.");
  await button(page, "Compare with the text 'open'").click();

  const back = () => page.evaluate(() => history.back());
  await asked(page, "dismiss", back);
  await expect(page).toHaveURL(/designer$/);
  await page.request.post(`${broker.url}/api/v5/logout`, { headers: { Authorization: `Bearer ${token}` } });
  await fill(page, { Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await expect(page.locator(".step")).toHaveText("Filterpayload.state > 'open'");
  await asked(page, "accept", back);
  await expect(page.getByRole("heading", { name: "Flows" })).toBeVisible();
});
