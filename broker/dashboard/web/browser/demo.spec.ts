import { expect } from "@playwright/test";
import { answer, button, expectAccessible, fill, open, test } from "./fixtures";

test("the demo fills the pages, the client stays connected across them, and one click removes it", async ({
  page,
  brokers,
}) => {
  const broker = brokers();
  await broker.start({ "listeners.ws.default.enable": "false" });
  await broker.api("POST", "/authentication", { mechanism: "password_based", backend: "built_in_database" });
  const link = (name: string) => page.locator("nav").getByRole("link", { name, exact: true });
  const banner = page.getByRole("region", { name: "Demo" });
  await open(page, broker, "/");
  await button(page, "Start the demo").click();
  await expect(banner).toContainText("simulated");
  await expectAccessible(page);

  await link("Diagnose").click();
  await link("MQTT client").click();
  await fill(page, { Username: "nobody", Password: "wrong" });
  await button(page, "Connect").click();
  await expect(page.getByText("Connection refused")).toBeVisible();
  await fill(page, { Username: "", Password: "" });
  await button(page, "Connect").click();
  await fill(page, { "Topic filter": "demo/fleet/alerts/#" });
  await button(page, "Subscribe").click();
  await expect(page.getByRole("cell", { name: "demo/fleet/alerts/heat" }).first()).toBeVisible();

  await banner.getByRole("link", { name: "Flows" }).click();
  await page.locator(".react-flow__node:visible", { hasText: "too warm" }).press("Enter");
  await expect(page).toHaveURL(/designer\?id=demo_alerts$/);
  await link("Clients").click();
  await expect(page.getByRole("cell", { name: "dashboard:admin" })).toBeVisible();
  await page.getByRole("link", { name: "skein-demo-sensor-01" }).click();
  await expect(page.getByRole("main")).toContainText(/From the client[1-9]\d* messages/);
  await banner.getByRole("link", { name: "Streams" }).click();
  await expect(page.getByText("demo_readings")).toBeVisible();
  await button(page, "Remove the demo").click();
  await expect(banner).toHaveCount(0);
  await expect(page.getByText("demo_readings")).toHaveCount(0);

  await button(page, "admin").click();
  await button(page, "Log out").click();
  await expect.poll(async () => (await broker.api("GET", "/clients")).data).toEqual([]);
});

test("a broker with sessions offers the demo too, and asks first", async ({ page, broker }) => {
  await broker.connect();
  await expect.poll(async () => (await broker.api("GET", "/monitor_current")).connections).toBe(1);
  await open(page, broker, "/");
  await button(page, "Start the demo").click();
  await answer(page, "Start the demo", "twelve simulated sensors");
  await expect(button(page, "Remove the demo")).toBeVisible();
  await expect(button(page, "Start the demo")).toHaveCount(0);
});

test("a demo that has lost its sensors starts again from its banner", async ({ page, broker }) => {
  await page.route("**/api/v5/demo", (route) =>
    route.request().method() === "GET" ? route.fulfill({ json: { installed: true, clients: 0 } }) : route.continue(),
  );
  await open(page, broker, "/clients");
  await button(page, "Start again").click();
  await expect.poll(async () => (await broker.api("GET", "/demo")).clients).toBe(13);
});
