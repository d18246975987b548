import { expect } from "@playwright/test";
import { button, expectAccessible, fill, open, PASSWORD, setUp, test } from "./fixtures";

test("the one-time link creates the administrator, who can log in again", async ({ page, broker }) => {
  await page.goto(broker.url);
  await expect(page.getByText("There is no administrator yet.")).toBeVisible();
  await expectAccessible(page);
  await setUp(page, broker);
  await expect(page.getByRole("heading", { name: "Connect your first client" })).toBeVisible();

  await button(page, "admin").click();
  await button(page, "Log out").click();
  await fill(page, { Username: "admin", Password: "not the password" });
  await button(page, "Log in").click();
  await expect(page.locator("[role=alert], [aria-invalid=true]").first()).toBeVisible();
  await fill(page, { Password: PASSWORD });
  await button(page, "Log in").click();
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
});

test("the first page is at most 300 kB in both languages", async ({ page, broker }) => {
  async function loadedBytes() {
    await expect(page.locator("canvas").first()).toBeVisible();
    const sizes = await page.evaluate(() =>
      (performance.getEntriesByType("resource") as PerformanceResourceTiming[])
        .filter(({ name }) => !name.includes("/api/"))
        .map((entry) => entry.encodedBodySize),
    );
    return sizes.reduce((sum, size) => sum + size);
  }
  await page.unrouteAll();
  await setUp(page, broker);
  const english = await loadedBytes();
  await button(page, "中文").click();
  await expect(button(page, "EN")).toBeVisible();
  const chinese = await loadedBytes();
  expect(english).toBeGreaterThan(100_000);
  expect(chinese).toBeGreaterThan(english);
  expect(chinese).toBeLessThanOrEqual(300_000);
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

  await page.goto(`${broker.url}/packets?value=t`);
  await button(page, "Start").click();
  const packets = page.getByRole("row", { name: /PUBLISH/i });
  await expect.poll(() => client.publishAsync("t", "on").then(() => packets.count())).toBeGreaterThan(0);
  await page.goto(`${broker.url}/mqtt-client`);
  await button(page, "Connect").click();
  await expect.poll(async () => JSON.stringify(await broker.api("GET", "/clients"))).toContain("ws:default");
});

test("the first error loads the Chinese messages, and is shown even if that fails", async ({ page, broker }) => {
  const json = { code: "NOT_FOUND", message: "there is no action `a`" };
  await page.route("**/api/v5/drops*", (route) => route.fulfill({ status: 404, json }));
  await page.addInitScript(() => location.host && localStorage.setItem("skein.language", "zh"));
  await open(page, broker, "/drops");
  await expect(page.getByText("动作 `a` 不存在")).toBeVisible();
  await page.route("**/zh-messages-*", (route) => route.abort());
  await page.reload();
  await expect(page.getByText(`：${json.message}`)).toBeVisible();
});
