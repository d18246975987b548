import { expect, type Page } from "@playwright/test";
import { answer, button, open, test } from "./fixtures";

const USERS = "/authentication/password_based:built_in_database/users";
const DATABASE = { backend: "built_in_database", password_hash_algorithm: { name: "bcrypt", salt_rounds: 5 } };

async function preview(page: Page, buffer: Buffer, encoding = "") {
  await button(page, "Import").click();
  await page.getByLabel("File encoding").fill(encoding);
  await page.locator("input[type=file]").setInputFiles({ name: "import.csv", mimeType: "text/csv", buffer });
  await button(page, "Preview").click();
}

test("an import of many passwords shows its warnings, its progress and where it failed", async ({ page, broker }) => {
  await broker.api("POST", "/authentication", DATABASE);
  await open(page, broker, "/authentication/users");
  const rows = Array.from({ length: 120 }, (_, n) => `d${n},pw${n},true\n`);
  let requests = 0;
  await page.route("**/import_users", async (route) => {
    if (++requests !== 2) return route.fallback();
    await expect(page.getByRole("dialog").getByRole("status")).toHaveText("Imported 25 of 120.");
    await route.abort();
  });
  await preview(page, Buffer.from(`user_id,password,enabled\nd119,old ,true\n${rows.join("")}`));
  await answer(
    page,
    "Import",
    /New users: 120.*`enabled` is ignored.*`password` starts or ends.*`d119` is a duplicate/s,
  );
  await expect(page.getByText("Imported 25 of 120. The broker is not reachable.")).toBeVisible();
  await button(page, "Preview").click();
  await answer(page, "Import", /New users: 95.*Replaced users: 25/);
  await expect(page.getByText("Imported 120 of 120.")).toBeVisible();
  await broker.connect({ username: "d119", password: "pw119" });
});

test("factory passwords are imported on the Devices page of an empty broker", async ({ page, broker }) => {
  await open(page, broker, "/devices");
  await preview(page, Buffer.from("user_id,password\nmeter-1,factory\n"));
  await answer(page, "Apply", "a client that no authenticator knows is refused");
  await answer(page, "Import", "New devices: 1");
  await expect(page.getByRole("row", { name: "meter-1" })).toContainText("Never connected");
  await broker.connect({ clientId: "meter-1", username: "meter-1", password: "factory" });
});

test("bans and ACL rules are imported after a preview", async ({ page, broker }) => {
  await open(page, broker, "/bans");
  const bans = "as,who,until\nclientid,\xb1\xb1\xbe\xa9,4102444800\nclientid,old,2020/3/4 12:00\n";
  await preview(page, Buffer.from(bans, "latin1"), "gbk");
  await answer(page, "Import", /Bans: 1Client ID 北京.*`old` ended at 2020-03-04T12:00:00Z/s);
  await expect(page.getByRole("cell", { name: "北京" })).toBeVisible();
  expect((await broker.api("GET", "/banned")).data).toMatchObject([{ until: "2100-01-01T00:00:00Z" }]);

  await page.goto(`${broker.url}/acl`);
  const rules = [{ username: "bob ", rules: [{ permission: "deny", action: "all", topic: "secret" }] }];
  await preview(page, Buffer.from(`\ufeff${JSON.stringify(rules)}`, "utf16le"));
  await answer(page, "Import", "does not match `bob`");
  await expect(page.getByRole("cell", { name: "secret" })).toBeVisible();
});

test("deleting a user disconnects its clients, and ends their sessions on request", async ({ page, broker }) => {
  await broker.api("POST", "/authentication", DATABASE);
  const connect = async (username: string) => {
    await broker.api("POST", USERS, { user_id: username, password: "pw" });
    const session = { clientId: username, clean: false, properties: { sessionExpiryInterval: 3600 } };
    return broker.connect({ username, password: "pw", ...session });
  };
  const [kept, stolen] = [await connect("kept"), await connect("stolen")];
  await open(page, broker, "/authentication/users");
  for (const name of ["kept", "stolen"]) {
    const row = page.getByRole("row", { name });
    await row.getByRole("button", { name: "Delete" }).click();
    if (name === "stolen") await page.getByRole("switch", { name: "Also end the sessions" }).press("Space");
    await answer(page, "Delete", name);
    await expect(row).toHaveCount(0);
  }
  await expect.poll(() => kept.connected || stolen.connected).toBe(false);
  expect((await broker.api("GET", "/clients")).data).toMatchObject([{ clientid: "kept" }]);
});
