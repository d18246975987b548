import { expect } from "@playwright/test";
import { button, expectAccessible, fill, PASSWORD, setUp, test } from "./fixtures";

test("the one-time link creates the administrator, who can log in again", async ({ page, broker }) => {
  await page.goto(broker.url);
  await expect(page.getByText("There is no administrator yet.")).toBeVisible();
  await expectAccessible(page);
  await setUp(page, broker);
  await expect(page.getByRole("heading", { name: "Connect your first client" })).toBeVisible();

  await button(page, "admin").click();
  await page.getByRole("menuitem", { name: "Log out" }).click();
  await fill(page, { Username: "admin", Password: "not the password" });
  await button(page, "Log in").click();
  await expect(page.locator("[role=alert], [aria-invalid=true]").first()).toBeVisible();
  await fill(page, { Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
});

test("the first page is at most 300 kB", async ({ page, broker }) => {
  await page.unrouteAll();
  await setUp(page, broker);
  await expect(page.getByRole("img", { name: "Messages/s" })).toBeVisible();
  const sizes = await page.evaluate(() =>
    (performance.getEntriesByType("resource") as PerformanceResourceTiming[])
      .filter(({ name }) => !name.includes("/api/"))
      .map((entry) => entry.encodedBodySize),
  );
  const total = sizes.reduce((sum, size) => sum + size);
  expect(total).toBeGreaterThan(100_000);
  expect(total).toBeLessThanOrEqual(300_000);
});

test("a viewer sees no button that changes something", async ({ page, broker }) => {
  await broker.api("POST", "/users", { username: "guest", password: PASSWORD, role: "viewer" });
  await broker.api("POST", "/banned", { as: "clientid", who: "intruder" });
  await page.goto(`${broker.url}/bans`);
  await fill(page, { Username: "guest", Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(page.getByRole("cell", { name: "intruder" })).toBeVisible();
  await expect(page.getByRole("main").getByRole("button")).toHaveCount(0);

  const client = await broker.connect();
  await page.goto(`${broker.url}/live-topics?selected=t`);
  await expect.poll(() => client.publishAsync("t", "on").then(() => page.locator("pre").count())).toBe(1);
  await expect(button(page, "Create rule")).toHaveCount(0);
});
