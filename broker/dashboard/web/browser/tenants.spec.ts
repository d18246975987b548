import { expect } from "@playwright/test";
import { answer, button, expectAccessible, field, fill, open, save, test } from "./fixtures";

test("a tenant is created, limited, measured and removed", async ({ page, brokers }) => {
  const broker = brokers();
  broker.config = `mqtt.client_attrs_init = [{ set_as_attr = tenant, expression = "'acme'" }]`;
  await broker.start({ "tenants.attribute": "tenant", "tenants.isolate": "true" });
  await open(page, broker, "/tenants");
  await button(page, "Add tenant").click();
  await fill(page, { Name: "acme", "Maximum connections": "1", "Rate of messages in": "fast" });
  await save(page);
  await expect(page.getByRole("dialog")).toContainText("must be");
  await fill(page, { "Rate of messages in": "100/s" });
  await save(page);
  const row = page.getByRole("row", { name: "acme" });
  await expect(row).toBeVisible();
  await expectAccessible(page);

  const client = await broker.connect({ clientId: "a" });
  await client.publishAsync("state", "on", { qos: 1, retain: true });
  await expect(broker.connect({ clientId: "b" })).rejects.toThrow();
  await button(page, "Edit").click();
  await field(page, "Maximum connections").clear();
  await save(page);
  await expect.poll(async () => (await broker.api("GET", "/tenants/acme")).limits).toEqual({ messages_rate: "100/s" });

  await button(page, "Remove").click();
  await answer(page, "Remove", /Retained messages\s*1/);
  await expect(page.getByText("No tenants.")).toBeVisible();
});
