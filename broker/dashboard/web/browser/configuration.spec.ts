import { expect } from "@playwright/test";
import { readFileSync, writeFileSync } from "node:fs";
import { answer, button, open, test } from "./fixtures";

test("changes show in their section, in the export and in the history, without secrets", async ({ page, broker }) => {
  for (const levels of [7, 9, null, 11]) await broker.api("PUT", "/configs", { "mqtt.max_topic_levels": levels });
  await broker.api("POST", "/authentication", { mechanism: "jwt", algorithm: "hmac-based", secret: "hush".repeat(8) });
  await broker.api("POST", "/rules", { id: "r", sql: 'SELECT * FROM "a"', actions: [] });
  await broker.api("PUT", "/rules/r", { sql: 'SELECT * FROM "b"', actions: [] });
  await open(page, broker, "/settings");
  const section = page.getByRole("link", { name: "Sessions and protocol limits" });
  await expect(section.locator("..")).toContainText("1 set");
  await expect(page.getByRole("heading", { name: "Other" }), "a section lacks its title in sections.tsx").toHaveCount(
    0,
  );
  await section.click();
  await expect(
    page
      .getByRole("row", { name: /^mqtt.max_topic_levels/ })
      .getByRole("cell")
      .nth(1),
  ).toHaveText("11");

  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Export").click()]);
  const exported = readFileSync(await download.path(), "utf8");
  expect(download.suggestedFilename()).toBe("skein.conf");
  expect(exported).toContain("max_topic_levels = 11");
  await expect(page.getByRole("dialog")).toContainText("SKEIN_SECRET_");
  await expect(page.getByRole("dialog")).toContainText("does not include devices");
  expect(exported).toContain("are not included");

  await page.goto(`${broker.url}/history`);
  await expect(page.getByRole("cell", { name: "mqtt.max_topic_levels" })).toContainText([
    "Inherited, now 128 → 11",
    "9 → Inherited, now 128",
    "7 → 9",
    "Inherited, now 128 → 7",
  ]);
  await expect(page.getByText('rules.r.sql: SELECT * FROM "a" → SELECT * FROM "b"')).toBeVisible();
  await expect(page.getByText("secret: Not set → ******")).toBeVisible();
  expect(exported + JSON.stringify(await broker.api("GET", "/config/history"))).not.toContain("hush");
});

test("returning to one value of the file names the other settings that are reset with it", async ({ page, broker }) => {
  const section = "listeners.tcp.default.tcp_options";
  writeFileSync(`${broker.folder}/skein.conf`, `${section}.send_timeout = 20s`);
  await broker.api("PUT", "/config/reload");
  await broker.api("PUT", "/configs", { [section]: { send_timeout: "30s", nodelay: false } });
  await open(page, broker, "/settings");
  await button(page, "Use the file's value").click();
  await expect(page.getByRole("dialog")).toContainText("nodelay = false");
});

test("a file is applied after a preview of its differences", async ({ page, broker }) => {
  await broker.api("PUT", "/configs", { "mqtt.max_topic_levels": 7 });
  await open(page, broker, "/settings");
  await button(page, "Apply a file").click();
  const file = { name: "fleet.conf", mimeType: "text/plain", buffer: Buffer.from("mqtt.max_inflight = 5") };
  await page.locator("input[type=file]").setInputFiles(file);
  await page.getByLabel("Undo the run-time changes").check();
  await button(page, "Preview").click();
  await answer(page, "Apply", /mqtt.max_inflight: \d+ → 5.*mqtt.max_topic_levels: 7 →/);
  await expect(page.getByRole("dialog")).toContainText("configuration accepted");
  const [latest] = await broker.api("GET", "/config/history");
  expect(latest.keys).toEqual(["mqtt.max_inflight", "mqtt.max_topic_levels"]);
});
