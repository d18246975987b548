import { expect } from "@playwright/test";
import { once } from "node:events";
import { connect } from "node:net";
import { freePorts } from "./broker";
import { answer, button, expectAccessible, fill, save, setUp, test } from "./fixtures";

test("a gateway is started, shows its client, and is stopped", async ({ page, broker }) => {
  const [port] = await freePorts(1);
  await setUp(page, broker);
  await page.goto(`${broker.url}/gateways`);
  await page.getByRole("link", { name: "STOMP" }).click();
  await button(page, "Add listener").click();
  await fill(page, { Address: `127.0.0.1:${port}` });
  await button(page, "Save").click();
  await expect(page.getByText("No client is connected.")).toBeVisible();

  await button(page, "Add listener").click();
  await fill(page, { Address: "127.0.0.1:0" });
  await button(page, "Save").click();
  await expect(page.getByText("This name is already in use.")).toBeVisible();
  await button(page, "Cancel").click();

  const device = connect(Number(port), "127.0.0.1");
  device.write("CONNECT\naccept-version:1.2\nclient-id:meter\n\n\0");
  expect(String(await once(device, "data"))).toMatch(/^CONNECTED/);
  const closed = once(device.resume(), "close");
  await page.reload();
  await expect(page.getByRole("link", { name: "meter" })).toBeVisible();
  await expectAccessible(page);

  await button(page, "Add authenticator").click();
  await page.getByRole("button", { name: "Built-in database" }).click();
  await save(page);
  await answer(page, "Apply", "Clients of all protocols1Refused when they reconnect1", "Cancel");
  expect(await broker.api("GET", "/gateways/stomp/authentication")).toBe("");
  // The gateway's chain does not affect an MQTT client.
  await broker.connect();
  await save(page);
  await answer(page, "Apply", "Clients of all protocols2Refused when they reconnect1Unknown until they reconnect0");
  await expect(page.getByText("built_in_database", { exact: true })).toBeVisible();
  const refused = connect(Number(port), "127.0.0.1");
  refused.write("CONNECT\naccept-version:1.2\n\n\0");
  expect(String(await once(refused, "data"))).toMatch(/^ERROR/);
  refused.destroy();
  await button(page, "Delete").last().click();
  await answer(page, "Delete", "Refused when they reconnect0");
  await answer(page, "Open the broker", "authentication ends on stomp:tcp:");
  await expect(page.getByText("Its clients are authenticated like MQTT clients.")).toBeVisible();

  await button(page, "Stop").click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop" }).click();
  await closed;
  await expect(button(page, "Start")).toBeVisible();
});
