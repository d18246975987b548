import { expect, type Page } from "@playwright/test";
import { open, test } from "./fixtures";

test.use({ timezoneId: "Asia/Shanghai" });

/** Keeps the text that is drawn on each canvas in an attribute. */
function recordLabels() {
  const context = CanvasRenderingContext2D.prototype;
  const { clearRect, fillText } = context;
  context.clearRect = function (...area) {
    this.canvas.dataset.labels = "";
    clearRect.apply(this, area);
  };
  context.fillText = function (text, ...place) {
    this.canvas.dataset.labels += `|${text}`;
    fillText.call(this, text, ...place);
  };
}

/** The time axis has several distinct labels, all of them among those that `allowed` returns. */
const expectAxis = (page: Page, allowed: () => string[]) =>
  expect(async () => {
    const drawn = await page.getByRole("img", { name: "Messages/s" }).locator("canvas").getAttribute("data-labels");
    const labels = drawn?.split("|").filter((label) => /\d[:-]\d/.test(label)) ?? [];
    expect(labels.length).toBeGreaterThan(1);
    expect(new Set(labels).size).toBe(labels.length);
    expect(allowed()).toEqual(expect.arrayContaining(labels));
  }).toPass({ timeout: 30_000 });

const ago = (seconds: number) =>
  new Date(Date.now() - seconds * 1000).toLocaleString("sv", { timeZone: "Asia/Shanghai" });

test("the time axis shows local times for a new broker, and dates for a week", async ({ page, broker }) => {
  await page.addInitScript(recordLabels);
  await open(page, broker, "/");
  await expectAxis(page, () => Array.from({ length: 300 }, (_, second) => ago(second - 10).slice(11)));

  // A test cannot wait for a week of history.
  const json = Array.from({ length: 168 }, (_, hour) => ({
    time_stamp: Date.now() - (168 - hour) * 3_600_000,
    covered: 3600,
    received: 3600,
  }));
  await page.route(
    ({ pathname }) => pathname.endsWith("/monitor"),
    (route) => route.fulfill({ json }),
  );
  await page.getByText("7 d", { exact: true }).click();
  await expectAxis(page, () => Array.from({ length: 9 }, (_, day) => ago(day * 86_400).slice(5, 10)));
});
