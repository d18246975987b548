import { expect } from "@playwright/test";
import { button, expectAccessible, setUp, test } from "./fixtures";

test("every page of the menu loads, fits 1024 pixels and passes axe", async ({ page, broker }) => {
  const client = await broker.connect({ clientId: "sensor" });
  await client.subscribeAsync("commands/#");
  await client.publishAsync("status/sensor", "online", { retain: true, qos: 1 });
  await client.publishAsync("readings/sensor", "1", { qos: 1 });
  // That message had no subscriber. Its sample puts a link beside text on the page of drops.
  await expect.poll(async () => JSON.stringify(await broker.api("GET", "/drops"))).toContain('"clientid":"sensor"');
  await page.setViewportSize({ width: 1024, height: 768 });
  await setUp(page, broker);
  const sections = page.locator("nav > div");
  await expect(sections).toHaveCount(7);
  for (const section of await sections.all()) {
    await section.getByRole("link").first().click();
    await expect(section.locator(".pages")).toBeVisible();
    for (const link of await section.locator(".pages a").all()) {
      await link.click();
      await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
      // axe takes seconds for the hundreds of equal rows of these lists.
      if (/counters|settings|api-reference/.test(page.url()))
        await page.getByLabel("Search", { exact: true }).fill("retain");
      await expectAccessible(page);
      expect.soft(await page.getByRole("alert").allTextContents(), page.url()).toEqual([]);
      expect
        .soft(await page.evaluate(() => document.documentElement.scrollWidth), page.url())
        .toBeLessThanOrEqual(1024);
    }
  }
});

test("the dark theme and Chinese outlast a reload", async ({ page, broker }) => {
  await setUp(page, broker);
  await button(page, "Dark theme").click();
  await button(page, "中文").click();
  await expect(page.getByRole("heading", { name: "概览" })).toBeVisible();
  await expect(page.locator("html")).toHaveAttribute("data-mantine-color-scheme", "dark");
  await expect(page.getByRole("img", { name: "内存" })).toBeVisible();
  await expectAccessible(page);
});
