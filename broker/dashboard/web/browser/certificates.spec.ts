import { expect, type Page } from "@playwright/test";
import { createServer } from "node:https";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import type { Broker } from "./broker";
import { issue } from "./certificates";
import { answer, button, field, fill, listen, open, save, test } from "./fixtures";

/** Points the open form at a server that requires mutual TLS. Returns the certificate names of the POST requests to it. */
async function fillTls(page: Page, { folder }: Broker) {
  const ca = issue(folder, "ca").cert;
  const [server, own] = ["server", "skein"].map((name) => issue(folder, name, "ca"));
  const callers: unknown[] = [];
  const address = await listen(
    createServer({ ...server, ca, requestCert: true }, (request, response) => {
      if (request.resume().method === "POST")
        callers.push((request.socket as TLSSocket).getPeerCertificate().subject.CN);
      response.writeHead(200, { "content-type": "application/json" }).end('{"result":"allow"}');
    }),
  );
  const dialog = page.getByRole("dialog");
  await dialog.locator("summary", { hasText: "TLS" }).click();
  await fill(dialog, {
    URL: `https://${address}/`,
    "CA bundle": issue(folder, "stranger").cert,
    "Client certificate": own.cert,
    "Private key": own.key,
  });
  await expect(dialog.getByText("CN=skein, valid until")).toBeVisible();
  await button(page, "Test connection").click();
  await expect(dialog.locator(".banner.bad, .mantine-InputWrapper-error")).toContainText(/certificate|issuer/i);
  await dialog
    .locator(".pem", { hasText: "CA bundle" })
    .locator("input[type=file]")
    .setInputFiles(join(folder, "ca.pem"));
  await expect(dialog.getByText("CN=ca, valid until")).toBeVisible();
  await button(page, "Test connection").click();
  await expect(dialog.getByText("The connection works.")).toBeVisible();
  return callers;
}

async function saveWithMaskedKey(page: Page) {
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await button(page, "Edit").click();
  await expect(field(page, "Private key")).toHaveValue("******");
  await save(page);
  await expect(page.getByRole("dialog")).toHaveCount(0);
}

test("a backend refuses a server of another CA, and presents its pasted certificate", async ({ page, broker }) => {
  await open(page, broker, "/authentication");
  await button(page, "Add authenticator").click();
  await page.getByRole("button", { name: /^HTTP/ }).click();
  const callers = await fillTls(page, broker);
  await save(page);
  await answer(page, "Apply", "no authenticator knows");
  await saveWithMaskedKey(page);
  await broker.connect({ username: "a", password: "b" });
  expect(callers).toEqual(["skein"]);
});

test("a connector refuses a server of another CA, and presents its pasted certificate", async ({ page, broker }) => {
  await open(page, broker, "/connectors");
  await button(page, "Add connector").click();
  await page.getByRole("button", { name: /^HTTP/ }).click();
  await fill(page, { Name: "web" });
  const callers = await fillTls(page, broker);
  await save(page);
  await saveWithMaskedKey(page);
  await broker.api("POST", "/actions", { type: "http", name: "hook", connector: "web", parameters: { path: "/" } });
  await broker.api("POST", "/rules", { id: "all", sql: 'SELECT * FROM "t"', actions: ["http:hook"] });
  await (await broker.connect()).publishAsync("t", "x", { qos: 1 });
  await expect.poll(() => callers).toEqual(["skein"]);
});
