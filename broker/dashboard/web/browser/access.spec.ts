import { expect } from "@playwright/test";
import { join } from "node:path";
import { freePorts, type Broker } from "./broker";
import { button, expectAccessible, fill, setUp, test } from "./fixtures";

test("authentication is turned on, and a new user can connect to another node of three", async ({ page, brokers }) => {
  const nodes = [brokers(), brokers(), brokers()];
  const [first, , third] = nodes;
  first.command("cluster", "keygen", "cluster.key");
  let seed;
  for (const [index, node] of nodes.entries()) {
    const bind = `127.0.0.1:${(await freePorts(1))[0]}`;
    seed ??= bind;
    await node.start({
      "node.name": `n${index}`,
      "cluster.key_file": join(first.folder, "cluster.key"),
      "cluster.bind": bind,
      "cluster.seeds": seed,
    });
  }
  await expect.poll(async () => (await third.api("GET", "/cluster")).nodes.length).toBe(3);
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
  await expect.poll(() => outcome(third)).toBe("refused");

  const alice = { username: "alice", password: "wonderland" };
  expect(await outcome(third, alice)).toBe("refused");

  await page.getByRole("link", { name: "Users" }).click();
  await button(page, "Add user").click();
  await fill(page, { Username: "alice", Password: "wonderland" });
  await button(page, "Save").click();
  await expect.poll(() => outcome(third, alice)).toBe("accepted");
});

test("the tester follows a new ACL rule", async ({ page, broker }) => {
  await setUp(page, broker);
  await page.goto(`${broker.url}/authorization`);
  await button(page, "Add source").click();
  await page.getByRole("button", { name: "Built-in database" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
  await page.getByRole("link", { name: "Rules", exact: true }).click();
  await page.getByText("By client ID").click();
  await button(page, "Add rule").click();
  await fill(page, { "Client ID": "c", "Topic filter": "open/#" });
  await button(page, "Save").click();
  await expect(page.getByRole("cell", { name: "open/#" })).toBeVisible();

  await page.getByRole("link", { name: "Authorization" }).click();
  for (const [Topic, verdict] of [
    ["open/1", "Allowed"],
    ["closed/1", "Denied"],
  ]) {
    await fill(page, { "Client ID": "c", Topic });
    await button(page, "Check").click();
    await expect(page.locator(".banner")).toContainText(verdict);
  }
});
