import { expect } from "@playwright/test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { button, expectAccessible, fill, setUp, test } from "./fixtures";

/** A module that exports a memory and nothing else. */
const MODULE = Buffer.from("0061736d010000000503010001070a01066d656d6f72790200", "hex");

test("a plugin is uploaded, configured in the form of its schema, started and deleted", async ({ page, broker }) => {
  const unit = {
    type: "string",
    maxLength: 3,
    pattern: "^[A-Za-z ]+$",
    "x-i18n": { zh: { title: "单位", description: "读数的单位。" } },
  };
  const note = { type: "string", title: "Remark", "x-i18n": { zh: { title: {} } } };
  const schema = { type: "object", properties: { unit, note }, required: ["unit"] };
  const files = {
    "plugin.json": JSON.stringify({ name: "demo", version: "1.0.0", abi: 1 }),
    "plugin.wasm": MODULE,
    "README.md": "Does nothing at all.",
    "config.schema.json": JSON.stringify(schema),
  };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(broker.folder, name), content);
  const checksum = broker.command("plugins", "pack").slice(-64);
  await setUp(page, broker);
  await page.goto(`${broker.url}/plugins`);
  const upload = () => page.locator("input[type=file]").setInputFiles(join(broker.folder, "demo-1.0.0.tar.gz"));
  await upload();
  await expect(page.getByText(`skein plugins allow ${checksum}`)).toBeVisible();
  broker.command("plugins", "allow", checksum);
  await upload();
  await button(page, "Edit").click();
  await fill(page, { Unit: "too long" });
  await button(page, "Save").click();
  await expect(page.getByText("config.unit")).toBeVisible();
  await fill(page, { Unit: "kWh" });
  await button(page, "Save").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await page.getByRole("switch", { name: "Enable demo" }).click({ force: true });
  await expect(page.getByText("Running")).toBeVisible();
  expect(await broker.api("GET", "/plugins/demo/config")).toEqual({ unit: "kWh" });
  await expectAccessible(page);
  await test.step("in Chinese, the form uses the translations that the schema has", async () => {
    await button(page, "中文").click();
    await button(page, "编辑").click();
    await expect(page.getByText("读数的单位。")).toBeVisible();
    await fill(page, { 单位: "1", Remark: "x" });
    await button(page, "保存").click();
    await expect(page.getByText("不匹配正则表达式")).toBeVisible();
    await button(page, "取消").click();
    await button(page, "EN").click();
  });
  await button(page, "View").click();
  await expect(page.getByText("Does nothing at all.")).toBeVisible();
  await page.keyboard.press("Escape");
  await button(page, "Delete").click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await expect.poll(() => broker.api("GET", "/plugins")).toEqual([]);
});
