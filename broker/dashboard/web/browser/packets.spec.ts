import { expect } from "@playwright/test";
import { button, fill, open, test } from "./fixtures";

test("live packets follow a change of the filter, and show reason codes", async ({ page, broker }) => {
  const [first, second] = [await broker.connect({ clientId: "first" }), await broker.connect({ clientId: "second" })];
  const rows = (name: string) => page.getByRole("row", { name });
  await open(page, broker, "/packets?by=clientid&value=first");
  await button(page, "Start").click();
  await expect.poll(() => first.publishAsync("t", "x").then(() => rows("first").count())).toBeGreaterThan(0);

  await fill(page, { Value: "second" });
  const publish = () => Promise.all([first, second].map((client) => client.publishAsync("t", "x")));
  await expect.poll(() => publish().then(() => rows("second").count())).toBeGreaterThan(0);
  await second.subscribeAsync("u", { qos: 1 });
  await expect(rows("SUBACK")).toContainText("0x01");
  await expect(rows("first")).toHaveCount(0);
});

test("the view of a long trace says that it is only the end", async ({ page, broker }) => {
  await broker.api("POST", "/trace", { name: "long", type: "clientid", clientid: "c" });
  const client = await broker.connect({ clientId: "c" });
  const size = async () => {
    await client.publishAsync("t".repeat(20_000), "x", { qos: 1 });
    const [{ log_size }] = await broker.api("GET", "/trace");
    return Object.values<number>(log_size)[0];
  };
  await expect.poll(size).toBeGreaterThan(32_768);
  await open(page, broker, "/traces");
  await button(page, "View").click();
  await expect(page.getByRole("dialog")).toContainText("The last 32 KiB of");
  await expect(page.getByRole("dialog")).toContainText("in UTC");
});
