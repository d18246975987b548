import { expect } from "@playwright/test";
import { createServer } from "node:net";
import { startCluster, type Broker } from "./broker";
import { answer, button, expectAccessible, field, fill, listen, open, save, setUp, test } from "./fixtures";

test("authentication is turned on, and a new user can connect to another node of three", async ({ page, brokers }) => {
  const nodes = [brokers(), brokers(), brokers()];
  const [first, second, third] = nodes;
  await startCluster(nodes);
  const outcome = (node: Broker, login = {}) =>
    node.connect(login).then(
      () => "accepted",
      (error) => (error.code >= 0x80 ? "refused" : error.message),
    );
  await expect.poll(() => outcome(third)).toBe("accepted");

  await setUp(page, first);
  await page.getByRole("link", { name: "Access" }).click();
  await button(page, "Add authenticator").click();
  await page.getByRole("button", { name: "Built-in database" }).click();
  await expectAccessible(page);
  await button(page, "Save").click();
  await answer(page, "Apply", "Connected clients1Refused when they reconnect1");
  await expect.poll(() => outcome(third)).toBe("refused");

  const alice = { username: "alice", password: "wonderland" };
  expect(await outcome(third, alice)).toBe("refused");

  await page.getByRole("link", { name: "Users" }).click();
  await button(page, "Add user").click();
  await fill(page, { Username: "alice", Password: "wonderland" });
  await button(page, "Save").click();
  await expect.poll(() => outcome(third, alice)).toBe("accepted");

  await test.step("the live topics include those of another node", async () => {
    const client = await third.connect(alice);
    await page.goto(`${first.url}/live-topics`);
    await expect
      .poll(() => client.publishAsync("far", "1").then(() => page.getByTitle("far", { exact: true }).count()))
      .toBe(1);
  });

  const replicas = page.locator(".card", { hasText: "In-sync replicas" });
  await page.goto(`${first.url}/nodes`);
  await expect(replicas.getByText("In sync", { exact: true })).toHaveCount(3);

  await test.step("with that node down, its clients are unknown and not absent", async () => {
    await third.kill();
    await expect.poll(async () => (await first.api("GET", "/cluster")).nodes.length).toBe(2);
    await expect(replicas.getByRole("row", { name: /^n2/ })).toContainText("Unreachable");
    await expect(page.getByText("Not balanced")).toBeVisible();
    await expect(page.getByText("At least 2 of 3 copies")).toBeVisible();
    await expectAccessible(page);
    await page.goto(first.url);
    await expect(page.getByText("2 of 3 nodes are up")).toBeVisible();
    await expect(page.getByText("The charts are incomplete")).toBeVisible();
    await expect(page.getByRole("row", { name: /^n2/ })).toContainText("Unreachable");
    await expect(page.locator(".banner", { hasText: "n2" })).toHaveCount(1);
    await page.goto(`${first.url}/counters`);
    await expect(page.getByRole("cell", { name: "retained.count" })).toBeVisible();
    await expect(page.getByText("failed_nodes")).toHaveCount(0);
    await page.goto(`${first.url}/clients/detail?id=meter`);
    await expect(page.getByText("The state of this client is unknown")).toBeVisible();
    await page.goto(`${first.url}/authentication`);
    await button(page, "Delete").click();
    await answer(page, "Delete", "The counts are lower bounds.", "Cancel");
  });

  await test.step("without a majority, the last node is not green and says why", async () => {
    await second.kill();
    await page.goto(first.url);
    await expect(page.getByRole("alert").filter({ hasText: "Node not ready" })).toContainText("No majority");
    await page.getByRole("link", { name: "Node not ready" }).click();
    await expect(replicas.getByRole("row", { name: /^n0/ })).toContainText("Not ready");
    await expect(page.getByRole("row", { name: /^n0 This node/ })).toContainText("Not readyNo majority");
  });
});

test("ACL changes cut off nothing until their effect was shown, and the tester follows them", async ({
  page,
  broker,
}) => {
  const client = await broker.connect({ clientId: "meter" });
  await client.subscribeAsync(["open/1", "closed/1"]);
  const suspended = async () => (await broker.api("GET", "/metrics"))[0]["client.revoked"];
  await open(page, broker, "/authorization");
  await button(page, "Add source").click();
  await page.getByRole("button", { name: /^File/ }).click();
  await fill(page, { Rules: "deny all subscribe #" });
  await save(page);
  await answer(page, "Apply", /denied at once.*revoked2 \/ 2/, "Cancel");
  await button(page, "Cancel").click();

  await page.goto(`${broker.url}/acl?tab=clients`);
  await button(page, "Add rule").click();
  await fill(page, { "Client ID": "meter", "Topic filter": "open/#" });
  await save(page);
  await expect(page.getByRole("cell", { name: "open/#" })).toBeVisible();
  await button(page, "Enable the rules").click();
  await answer(page, "Apply", "revoked1 / 2Affected clients1 / 1", "Cancel");
  await client.publishAsync("closed/1", "", { qos: 1 });
  expect(await suspended()).toBe(0);
  await button(page, "Enable the rules").click();
  await answer(page, "Apply", "revoked1 / 2");
  await expect.poll(suspended).toBe(1);
  await button(page, "Delete").click();
  await answer(page, "Delete", "revoked1 / 1", "Cancel");
  await button(page, "Add rule").click();
  await fill(page, { "Client ID": "meter", "Topic filter": "open/1" });
  await field(page, "Permission").selectOption("deny");
  await save(page);
  await answer(page, "Apply", "revoked0 / 1");
  await page.getByRole("row", { name: "open/1" }).getByRole("button", { name: "Move up" }).click();
  await answer(page, "Apply", "revoked1 / 1", "Cancel");

  await page.getByRole("link", { name: "Authorization" }).click();
  for (const [Topic, verdict] of [
    ["open/1", /Allowed.*open\/#.*real identity/],
    ["closed/1", /Denied.*default decision applies/],
  ] as const) {
    await fill(page, { "Client ID": "meter", Topic });
    await button(page, "Check").click();
    await expect(page.locator(".banner")).toContainText(verdict);
  }
  await field(page, "Default decision").selectOption("allow");
  await button(page, "Save").click();
  await answer(page, "Apply", "revoked0 / 1");
  await answer(page, "Open the broker", "topics without a rule");
  await expect.poll(async () => (await broker.api("GET", "/authorization/settings")).no_match).toBe("allow");
  await button(page, "Delete").click();
  await answer(page, "Delete", "Every client may then publish");
  await expect(page.getByText("There is no ACL source")).toBeVisible();
});

test("a database that refuses the password is never shown as connected", async ({ page, broker }) => {
  const refusal = Buffer.from("E....SFATAL\0C28P01\0Mpassword authentication failed\0\0");
  refusal.writeInt32BE(refusal.length - 1, 1);
  const Server = await listen(
    createServer((socket) => socket.on("error", () => null).once("data", () => socket.end(refusal))),
  );
  await open(page, broker, "/authentication");
  await button(page, "Add authenticator").click();
  await page.getByRole("button", { name: "PostgreSQL" }).click();
  await fill(page.getByRole("dialog"), { Server, Database: "mqtt", Username: "skein", Password: "wrong" });
  await button(page, "Test connection").click();
  await expect(page.getByText("password authentication failed")).toBeVisible();
  await save(page);
  await expect(button(page, "Save anyway")).toBeVisible();
  await page.keyboard.press("Escape");
  await save(page);
  await answer(page, "Save anyway", "password authentication failed");
  await answer(page, "Apply", "no authenticator knows");
  await expect(page.getByRole("row", { name: /^PostgreSQL/ })).toContainText(
    /Disconnected.*password authentication failed/,
  );
  await button(page, "Edit").click();
  await button(page, "Test connection").click();
  await expect(page.getByRole("dialog")).toContainText("password authentication failed");
});

test("an import reads GBK only if told so, and asks before it replaces a user", async ({ page, broker }) => {
  await broker.api("POST", "/authentication", { mechanism: "password_based", backend: "built_in_database" });
  await broker.api("POST", "/authentication/password_based:built_in_database/users", {
    user_id: "alice",
    password: "old",
  });
  await open(page, broker, "/authentication/users");
  await button(page, "Import").click();
  const choose = (buffer: Buffer) =>
    page.locator("input[type=file]").setInputFiles({ name: "users.csv", mimeType: "text/csv", buffer });
  await choose(Buffer.from("user_id,password\n\xb1\xb1\xbe\xa9,x\n", "latin1"));
  await button(page, "Preview").click();
  await expect(page.getByText(/line 2: invalid UTF-8.*name its `?encoding/)).toBeVisible();
  await page.getByLabel("File encoding").fill("gbk");
  await button(page, "Preview").click();
  await answer(page, "Import", "New users: 1北京", "Cancel");
  await choose(Buffer.from("\ufeffuser_id,password\nalice,new\n北京,x\n", "utf16le"));
  await button(page, "Preview").click();
  await answer(page, "Import", "New users: 1北京Replaced users: 1alice", "Cancel");
  await broker.connect({ username: "alice", password: "old" });
  await button(page, "Preview").click();
  await answer(page, "Import", "Replaced users");
  await expect(page.getByRole("cell", { name: "北京" })).toBeVisible();
  await broker.connect({ username: "alice", password: "new" });

  await test.step("the test of credentials names the authenticator", async () => {
    await page.goto(`${broker.url}/authentication`);
    for (const [Password, verdict] of [
      ["new", "Allowed"],
      ["old", "Denied"],
    ]) {
      await fill(page, { Username: "alice", Password });
      await button(page, "Check").click();
      await expect(page.locator(".banner")).toContainText(
        new RegExp(`^${verdict}.*Decided by: password_based:built_in_database`),
      );
    }
  });
});

test("a ban names its author, and replaces another only after asking", async ({ page, broker }) => {
  await broker.api("POST", "/banned", { as: "clientid", who: ".." });
  await open(page, broker, "/bans");
  await button(page, "Add ban").click();
  await fill(page, { Value: ".." });
  await save(page);
  await answer(page, "Replace", "already banned");
  await expect(page.getByRole("cell", { name: "admin" })).toBeVisible();
  await button(page, "Delete").click();
  await answer(page, "Delete", "cannot be undone");
  await expect(page.getByText("No bans.")).toBeVisible();
});

test("ACL explanations and errors are in Chinese, and an error stays at its field", async ({ page, broker }) => {
  await broker.api("POST", "/authorization/sources", { type: "file", rules: "deny all publish secret/#" });
  const client = await broker.connect({ clientId: "meter" });
  await expect(client.publishAsync("other", "x", { qos: 1 })).rejects.toThrow();
  await open(page, broker, "/authorization");
  await button(page, "中文").click();
  await fill(page, { "客户端 ID": "meter", 主题: "secret/1" });
  await button(page, "检查").click();
  await expect(page.locator(".banner")).toContainText("第 1 行：deny all publish secret/#");
  await fill(page, { 主题: "secret/#" });
  await button(page, "检查").click();
  await expect(field(page, "主题")).toHaveAccessibleDescription(/^输入无效：`topic`/);

  await expect.poll(async () => (await broker.api("GET", "/audit?kind=denial")).data.length).toBe(1);
  await page.goto(`${broker.url}/audit?tab=denial`);
  await expect(page.getByRole("row", { name: "meter" })).toContainText("没有规则允许此操作");
  await page.goto(`${broker.url}/settings?search=mqtt.max_packet_size`);
  await page
    .getByRole("row", { name: /^mqtt.max_packet_size/ })
    .getByRole("button", { name: "编辑" })
    .click();
  await fill(page, { 值: "big" });
  await button(page, "保存").click();
  await expect(page.getByRole("dialog")).toContainText(/必须是.*字节数.*big/);
});

test("the audit log shows another node's denials, also when that node is down", async ({ page, brokers }) => {
  const [first, second] = [brokers(), brokers()];
  await startCluster([first, second]);
  await second.api("POST", "/banned", { as: "clientid", who: "meter" });
  await expect(second.connect({ clientId: "meter" })).rejects.toThrow();
  await expect.poll(async () => (await second.api("GET", "/audit?kind=denial")).data.length).toBe(1);
  await expect.poll(async () => (await first.api("GET", "/audit?kind=denial")).data.length).toBe(1);
  // It creates a user, which needs both nodes.
  await open(page, first, "/audit");
  await second.kill();
  await page.goto(`${first.url}/audit?tab=denial`);
  await expect(page.getByRole("row", { name: "meter" })).toContainText("n1");
  await field(page, "All nodes").selectOption("n1");
  await expect(page.locator(".card").getByRole("alert")).toBeVisible();
  await expect(page.getByText("No entries.")).toHaveCount(0);
});

test("the ACL page opens on the first tab that has rules", async ({ page, broker }) => {
  await broker.api("POST", "/authorization/sources", { type: "built_in_database", enable: false });
  const rules = [{ permission: "allow", action: "all", topic: "news" }];
  await broker.api("POST", "/authorization/sources/built_in_database/rules/all", { rules });
  await open(page, broker, "/acl");
  await expect(page.getByRole("cell", { name: "news" })).toBeVisible();
  await page.getByText("By username").click();
  await expect(page.getByText("No rules.")).toBeVisible();
});

test("a save erases no other change, and a rollback that ends the ACL asks again", async ({ page, broker }) => {
  const all = "/authorization/sources/built_in_database/rules/all";
  const rule = (topic: string) => ({ permission: "deny", action: "all", topic });
  await broker.api("POST", "/rules", { id: "hot", sql: 'SELECT * FROM "t/#"' });
  await broker.api("POST", "/authorization/sources", { type: "built_in_database" });
  await broker.api("POST", all, { rules: [rule("a"), rule("b")] });

  await open(page, broker, "/rules/editor?id=hot");
  for (const Description of ["first", "second"]) {
    await fill(page, { Description });
    await button(page, "Save").click();
    await expect.poll(async () => (await broker.api("GET", "/rules/hot")).description).toBe(Description);
  }
  await broker.api("PUT", "/rules/hot", { sql: 'SELECT * FROM "other/#"' });
  await fill(page, { Description: "boilers" });
  await button(page, "Save").click();
  await expect(page.getByText("Someone else has changed this")).toBeVisible();
  await expect(field(page, "Description")).toHaveValue("boilers");
  expect(await broker.api("GET", "/rules/hot")).toMatchObject({ description: "second", from: ["other/#"] });

  page.once("dialog", (dialog) => void dialog.accept());
  await page.goto(`${broker.url}/acl?tab=all`);
  await button(page, "Delete").first().click();
  await broker.api("POST", `${all}?existing=extend`, { rules: [rule("c")] });
  await answer(page, "Delete", "This cannot be undone");
  await expect(page.getByText("Someone else has changed this")).toBeVisible();
  expect((await broker.api("GET", all)).rules).toHaveLength(3);

  await page.goto(`${broker.url}/history`);
  await page.getByRole("row", { name: "authorization.sources" }).getByRole("button").click();
  await answer(page, "Roll back", "the ACL ends");
  await answer(page, "Open the broker", "every client may use every topic");
  await expect.poll(async () => (await broker.api("GET", "/authorization/sources")).sources).toEqual([]);
});

test("a second save after a conflict keeps the other change, in settings and in ACL rules", async ({
  page,
  broker,
}) => {
  const settings = "/authorization/settings";
  await open(page, broker, "/authorization");
  await fill(page, { "Cache size": "77" });
  await broker.api("PUT", settings, { ...(await broker.api("GET", settings)), deny_action: "disconnect" });
  await button(page, "Save").click();
  await expect(page.getByText("Save again to apply your edits")).toBeVisible();
  await expect(field(page, "On denial")).toHaveValue("disconnect");
  await button(page, "Save").click();
  await expect(page.getByText("Saved", { exact: true })).toBeVisible();
  expect(await broker.api("GET", settings)).toMatchObject({ deny_action: "disconnect", cache: { max_size: 77 } });

  const all = "/authorization/sources/built_in_database/rules/all";
  const store = (...topics: string[]) =>
    broker.api("POST", `${all}?existing=replace&staged=true`, {
      rules: topics.map((topic) => ({ permission: "deny", action: "all", topic })),
    });
  await store("a");
  await page.goto(`${broker.url}/acl?tab=all`);
  await button(page, "Edit").click();
  await fill(page, { "Topic filter": "edited" });
  await store("inserted");
  await save(page);
  await expect(page.getByText("changed or deleted this rule")).toBeVisible();
  await store("inserted", "a");
  await save(page);
  await expect(page.getByText("Save again to apply your edits")).toBeVisible();
  await save(page);
  await expect(page.getByRole("dialog")).toHaveCount(0);
  expect((await broker.api("GET", all)).rules).toMatchObject([{ topic: "inserted" }, { topic: "edited" }]);
});

test("a rule that an earlier one overrides is pointed out, in a file and in the database", async ({ page, broker }) => {
  const rules = ["allow", "deny"].map((permission) => ({ permission, action: "publish", topic: "a/#" }));
  await broker.api("POST", "/authorization/sources/built_in_database/rules/all?staged=true", { rules });
  await broker.api("POST", "/authorization/sources", { type: "file", rules: "allow all\ndeny all publish b" });
  await open(page, broker, "/authorization");
  await expect(page.getByText(/rules:2 b Never matches: .*rules:1/)).toBeVisible();
  await page.goto(`${broker.url}/acl?tab=all`);
  await expect(page.getByRole("row", { name: "Deny" })).toContainText("Never matches");
});

test("a form on a page reports a conflict, even after the page has read the other change", async ({ page, broker }) => {
  const settings = "/authorization/settings";
  await open(page, broker, "/authorization");
  await fill(page, { "Cache size": "7" });
  await broker.api("PUT", "/configs", { "authorization.cache.max_size": 5 });
  // It makes the page read everything again, as the return to its tab does.
  await Promise.all([page.waitForResponse(`**${settings}`), button(page, "Clear cache").click()]);
  await button(page, "Save").click();
  await expect(page.getByText(/cache.max_size: \d+ → 5/)).toBeVisible();
  await expect(field(page, "Cache size")).toHaveValue("7");
  await button(page, "Save").click();
  await expect.poll(async () => (await broker.api("GET", settings)).cache.max_size).toBe(7);
});
