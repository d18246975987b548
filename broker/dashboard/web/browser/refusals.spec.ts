import { expect } from "@playwright/test";
import { once } from "node:events";
import { connect } from "node:net";
import { expectAccessible, field, open, test } from "./fixtures";

test("a refused connection is found by address and client ID, with its remedy", async ({ page, broker }) => {
  for (const bytes of ["GET / HTTP/1.1\r\n\r\n", "\x10\x10\0\x04MQTT\x04\x03\0\0\0\x04edge"])
    await once(
      connect(Number(new URL(broker.mqttUrl).port), "127.0.0.1")
        .end(bytes)
        .resume(),
      "close",
    );
  await open(page, broker, "/refusals");
  const http = page.getByRole("row").filter({ hasText: "it sends an HTTP or WebSocket request" });
  await expect(http).toContainText("Check the client's port and transport");
  await expectAccessible(page);
  const search = field(page, "Client ID or address");
  await search.fill("192.0.2.1");
  await expect(page.getByText("No refused connection is recorded.")).toBeVisible();
  await search.fill("127.0.0.1");
  await expect(http).toContainText("127.0.0.1");
  await search.fill("edge");
  await expect(http).toHaveCount(0);
  await page.getByRole("link", { name: "edge", exact: true }).click();
  await expect(page.getByRole("heading", { name: "edge" })).toBeVisible();
  await expect(page.getByText("reserved connect flag is set")).toBeVisible();
});
