import { expect } from "@playwright/test";
import { readFileSync } from "node:fs";
import { button, expectAccessible, field, fill, open, test } from "./fixtures";

test("hashes show their login rate, and devices connect with generated secrets", async ({ page, broker }) => {
  await broker.api("POST", "/authentication", { mechanism: "password_based", backend: "built_in_database" });
  await open(page, broker, "/authentication");
  await button(page, "Edit").click();
  await expect(field(page, "Password hash")).toContainText("argon2id: ≈ 20 logins/s per core");
  await expect(field(page, "Password hash")).toContainText("sha256: several thousand logins/s per core");
  await button(page, "Cancel").click();

  const generate = async (values: Record<string, string>) => {
    await fill(page, values);
    await button(page, "Generate").click();
  };
  const download = async () => {
    const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
    await page.keyboard.press("Escape");
    return readFileSync(await file.path(), "utf8")
      .trim()
      .split("\n");
  };
  await page.getByRole("link", { name: "Users" }).click();
  await button(page, "Generate secrets").click();
  await generate({ "Number of users": "10001" });
  await expect(page.getByText("Enter a number from 1 to")).toBeVisible();
  await expectAccessible(page);
  await generate({ "Number of users": "2" });
  const rows = (await download()).map((line) => line.split(","));
  expect(rows.map(([name]) => name)).toEqual(["user_id", "device-1", "device-2"]);
  const [username, password] = rows[2];
  await broker.connect({ username, password });
  await expect(page.getByRole("cell", { name: username, exact: true })).toBeVisible();

  await button(page, "Generate secrets").click();
  await generate({ Usernames: `=a,b\n${username}` });
  await expect(page.getByText("already exists")).toBeVisible();
  await page.getByRole("switch", { name: "Replace existing users" }).press("Space");
  await generate({});
  const [, formula, replaced] = await download();
  expect(formula).toMatch(/^"'=a,b",[0-9a-f]{32}$/);
  await broker.connect({ username, password: replaced.split(",")[1] });
  await expect(broker.connect({ username, password })).rejects.toMatchObject({ code: 0x86 });
});
