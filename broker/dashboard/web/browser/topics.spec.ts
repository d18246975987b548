import { expect, type Request } from "@playwright/test";
import { button, expectAccessible, field, open, test } from "./fixtures";

test("a live topic shows its payload and a chart, is not watched while hidden, and becomes a rule", async ({
  page,
  broker,
}) => {
  const streams = new Set<Request>();
  page.on("request", (request) => request.url().includes("/watch/topics") && streams.add(request));
  page.on("requestfailed", (request) => streams.delete(request));
  const setHidden = (hidden: boolean) =>
    page.evaluate((hidden) => {
      Object.defineProperties(document, {
        hidden: { value: hidden, configurable: true },
        visibilityState: { value: hidden ? "hidden" : "visible", configurable: true },
      });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  const client = await broker.connect({ clientId: "freezer" });
  const leaf = page.getByTitle("site/北京", { exact: true });
  // What is published before the stream is open is not seen.
  const publish = (celsius: number) =>
    expect
      .poll(async () => {
        await client.publishAsync("site/北京", JSON.stringify({ id: 7, air: { celsius } }));
        return (await leaf.allTextContents()).join();
      })
      .toMatch(new RegExp(`${celsius}}}[0.]*[1-9].*/s`));

  await open(page, broker, "/live-topics");
  await publish(-18.25);
  await leaf.click();
  await expect(page.locator("pre")).toContainText('"celsius": -18.25');
  await page.getByText("Hexadecimal").click();
  await expect(page.locator("pre")).toContainText("7b 22 69 64");
  await field(page, "Numeric field").selectOption("payload.air.celsius");
  await expect(page.locator(".legend")).toHaveText("-18.25");
  await expectAccessible(page);

  await setHidden(true);
  await expect.poll(() => streams.size).toBe(0);
  await expect(leaf.locator(".rate")).toHaveText("–");
  await setHidden(false);
  await publish(-4);
  await expect(page.locator(".legend")).toHaveText("-4");

  await button(page, "Create rule").click();
  await expect(field(page, "Payload")).toHaveValue('{"id":7,"air":{"celsius":-4}}');
  await button(page, "Run test").click();
  await expect(page.locator(".code")).toContainText('"topic": "site/北京"');
  await expect.poll(() => streams.size).toBe(0);

  await page.goBack();
  await publish(1);
  await broker.kill();
  await expect(page.getByRole("alert")).toContainText("The stream was interrupted.");
  await expect(leaf.locator(".rate")).toHaveText("–");
});
