import { expect } from "@playwright/test";
import { answer, button, expectAccessible, fill, open, save, test } from "./fixtures";

test("a stream is declared, browsed, purged and deleted", async ({ page, broker }) => {
  await open(page, broker, "/streams");
  await button(page, "Add stream").click();
  await fill(page, { Name: "history", "Topic filter": "$share/g/t/#" });
  await save(page);
  await expect(page.getByText("must be a plain topic filter")).toBeVisible();
  await fill(page, { "Topic filter": "t/#" });
  await save(page);
  const depth = page.getByRole("row", { name: "history" }).getByRole("cell").nth(2);
  await expect(depth).toHaveText("0");
  const client = await broker.connect();
  for (const name of ["a", "b", "c"]) await client.publishAsync(`t/${name}`, `from ${name}`, { qos: 1 });
  await expect(depth).toHaveText("3");

  await button(page, "Browse").click();
  const payloads = page.getByRole("dialog").getByText(/^from/);
  await expect(payloads).toHaveText(["from a", "from b", "from c"]);
  await fill(page, { "Start: offset, time or age": "2" });
  await expect(payloads).toHaveText(["from c"]);
  await expectAccessible(page);
  await page.keyboard.press("Escape");

  await button(page, "Purge").click();
  await answer(page, "Purge", "Delete all messages of history?");
  await expect(depth).toHaveText("0");
  await button(page, "Delete").click();
  await answer(page, "Delete", "Its messages are deleted too.");
  await expect(page.getByText("Nothing is set up yet.")).toBeVisible();
});

test("a queue is edited, and an unknown depth or a failure never looks empty", async ({ page, broker }) => {
  const queue = await broker.api("POST", "/queues", { name: "jobs", topic_filter: "j/#", dead_letter_topic: "dead" });
  await open(page, broker, "/streams?tab=queues");
  await button(page, "Edit").click();
  await fill(page, { "Delivery limit": "3", "Dead-letter topic": "" });
  await save(page);
  await expect.poll(() => broker.api("GET", "/queue/jobs")).toMatchObject({ max_deliveries: 3, dead_letter_topic: "" });

  const json = { data: [{ ...queue, stats: null }], meta: { hasnext: false } };
  await page.route("**/api/v5/queues?*", (route) => route.fulfill({ json }));
  await expect(page.getByRole("row", { name: "jobs Unreachable" }).getByRole("cell").nth(2)).toHaveText("Unknown");
  await button(page, "中文").click();
  await expect(page.getByRole("columnheader", { name: "重新投递" })).toBeVisible();
  await page.unroute("**/api/v5/queues?*");
  await broker.kill();
  await expect(button(page, "重试")).toBeVisible();
  await expect(page.getByRole("table")).toHaveCount(0);
});

test("a queue's dead letters are shown and replayed", async ({ page, broker }) => {
  await broker.api("POST", "/queues", { name: "jobs", topic_filter: "j/#", max_deliveries: 1, ack_timeout: "1s" });
  const worker = await broker.connect();
  await worker.publishAsync("j/a", "hard job", { qos: 1 });
  // The client acknowledges a message only when this handler calls back.
  worker.handleMessage = () => void worker.end(true);
  await worker.subscribeAsync("$queue/jobs", { qos: 1 });
  await expect.poll(() => broker.api("GET", "/queue/jobs")).toMatchObject({ stats: { stored_dead_letters: 1 } });
  await open(page, broker, "/streams?tab=queues");
  await button(page, "Dead letters").click();
  await expect(page.getByText("hard job")).toBeVisible();
  await button(page, "Replay").click();
  await answer(page, "Replay", "Move the dead letters (1) back to the queue?");
  await expect(page.getByText("Replayed: 1. Remaining: 0.")).toBeVisible();
  await expect(page.getByText("hard job")).toHaveCount(0);
});
