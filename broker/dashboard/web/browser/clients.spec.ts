import { expect } from "@playwright/test";
import { button, field, fill, setUp, test } from "./fixtures";

test("a client ID with markup stays text, and the client can be kicked", async ({ page, broker }) => {
  const clientId = '<img src=x onerror="alert(1)">/../%2F?#';
  const client = await broker.connect({ clientId });
  await client.subscribeAsync("<b>bold</b>");
  await broker.connect({ clientId: "other" });
  await setUp(page, broker);
  await page.getByRole("link", { name: "Clients" }).click();
  await expect(page.getByRole("link", { name: "other" })).toBeVisible();
  await field(page, "Client ID").pressSequentially("onerror");
  await expect(page.getByRole("link", { name: "other" })).toHaveCount(0);
  await page.getByRole("link", { name: clientId }).click();
  await page.reload();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(clientId);
  await expect(page.getByRole("cell", { name: "<b>bold</b>" })).toBeVisible();
  await expect(page.locator("main img")).toHaveCount(0);

  await button(page, "Kick").click();
  await page.getByRole("dialog").getByRole("button", { name: "Kick" }).click();
  await expect.poll(() => client.connected).toBe(false);
});

test("the MQTT client receives what it publishes", async ({ page, broker }) => {
  await setUp(page, broker);
  await page.goto(`${broker.url}/mqtt-client`);
  await button(page, "Connect").click();
  await button(page, "Subscribe").click();
  await expect(button(page, "Remove")).toBeVisible();
  await fill(page, { Payload: "<i>hello</i>" });
  await button(page, "Publish").click();
  await expect(page.getByRole("row", { name: /Received demo\/1 0 <i>hello<\/i>/ })).toBeVisible();
});
