/** The story of `guide/tutorial.md`, with the dashboard in place of the command line. */
import { expect, type Page } from "@playwright/test";
import mqtt, { type MqttClient } from "mqtt";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { freePorts, startCluster } from "./broker";
import { issue } from "./certificates";
import { answer, button, field, fill, listen, PASSWORD, save, setUp, test as base } from "./fixtures";
import { Postgres } from "./postgres";

/** Alarms that other work on the machine can raise. */
const BUSY_HOST = ["high_cpu_usage", "high_system_memory_usage", "shard_silent", "store_slow"];
/** The browser and the database share the CPUs with the nodes, which must not take that for overload or a failure. */
const SHARED_CPUS = { "overload_protection.max_delay": "1s", "cluster.failover_timeout": "30s" };

/** The tutorial's configuration file, without its names and addresses. */
const ACCESS_CONTROL = `
  authentication = [{ backend = built_in_database }]
  authorization.sources = [{ type = built_in_database }]
`;

const test = base.extend<{ database: Postgres }>({
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  database: async ({}, provide) => {
    const database = new Postgres();
    await provide(database);
    await database.stop();
  },
});

async function visit(page: Page, section: string, name: string) {
  for (const link of [section, name])
    await page.getByRole("navigation").getByRole("link", { name: link, exact: true }).click();
  await expect(page.getByRole("heading", { level: 1, name })).toBeVisible();
}

async function download(page: Page, name = "Download") {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return readFileSync(await file.path());
}

const report = (sensor: MqttClient, id: string, temp: number) =>
  sensor.publishAsync(`devices/${id}/telemetry`, JSON.stringify({ temp }), { qos: 1 });

test("the tutorial leads from an empty broker to three nodes, with no alarm", async ({ page, database, brokers }) => {
  const nodes = [brokers(), brokers(), brokers()];
  const [broker] = nodes;
  const dialog = page.getByRole("dialog");
  const row = (name: string) => page.getByRole("row", { name: new RegExp(`^${name} `) });
  const readings = () =>
    database.query("SELECT DISTINCT device, temp FROM readings WHERE time IS NOT NULL ORDER BY temp");
  for (const node of nodes) node.config = ACCESS_CONTROL;
  await broker.start({ ...SHARED_CPUS, "node.name": "n0" });
  await setUp(page, broker);

  const login = await test.step("enrol 500 devices", async () => {
    await visit(page, "Clients", "Devices");
    await button(page, "Enrol devices").click();
    await fill(page, { "Number of devices": "500" });
    await button(page, "Enrol").click();
    const lines = String(await download(page))
      .trim()
      .split("\n");
    expect(lines).toHaveLength(501);
    await dialog.getByRole("button", { name: "Close" }).click();
    const [clientId, username, password] = lines[1].split(",");
    await expect(broker.connect({ clientId: "sensor-3", username, password })).rejects.toThrow();
    return { clientId, username, password };
  });
  const first = await broker.connect(login);

  await test.step("confine each device to its topics", async () => {
    await page.goto(`${broker.url}/acl?tab=all`);
    await button(page, "Add rule").click();
    const filter = field(page, "Topic filter");
    await filter.fill((await filter.getAttribute("placeholder")) ?? "");
    await save(page);
    await expect(page.locator(".banner")).toHaveCount(0);
    await expect(report(first, "sensor-2", 99)).rejects.toThrow("Not authorized");
  });

  const ca = issue(broker.folder, "ca").cert;
  const [server, device] = ["broker", "sensor-2"].map((name) => issue(broker.folder, name, "ca"));
  const [port] = await freePorts(1);
  const connectSecond = () =>
    mqtt.connectAsync(`mqtts://127.0.0.1:${port}`, { ca, ...device, protocolVersion: 5, reconnectPeriod: 0 }, false);
  const second = await test.step("add TLS and device certificates", async () => {
    await visit(page, "Manage", "Listeners");
    await button(page, "Add listener").click();
    await field(page, "Type").selectOption("ssl");
    await field(page, "Mutual TLS").selectOption("verify_peer");
    await fill(page, {
      Name: "devices",
      Address: `127.0.0.1:${port}`,
      Certificate: server.cert,
      "Private key": server.key,
      "CA bundle": ca,
    });
    await save(page);
    await expect(row("devices")).toContainText("Running");
    return connectSecond();
  });

  await test.step("store telemetry in PostgreSQL", async () => {
    await database.start();
    database.query("CREATE TABLE readings (time timestamptz, device text, temp float8)");
    await visit(page, "Integration", "Rules");
    await button(page, "Add rule").click();
    for (const key of ["Control+a", "Backspace"]) await page.locator(".cm-content").press(key);
    await page.keyboard.insertText('SELECT timestamp, clientid, payload.temp AS temp FROM "devices/+/telemetry"');
    await fill(page, { Name: "readings" });
    await field(page, "Add action").selectOption("Action");
    await button(page, "New action").click();
    await page.getByRole("button", { name: /^PostgreSQL/ }).click();
    await fill(dialog, {
      Name: "fleet",
      Server: `127.0.0.1:${database.port}`,
      Database: "fleet",
      Username: "fleet",
      Password: database.password,
    });
    await save(page);
    await fill(dialog, {
      SQL: "INSERT INTO readings VALUES (to_timestamp(${timestamp} / 1000.0), ${clientid}, ${temp})",
      Name: "readings",
    });
    await save(page);
    await expect(field(page, "Action")).toHaveValue("pgsql:readings");
    await button(page, "Save").click();
    await expect(page.getByRole("heading", { name: "readings" })).toBeVisible();
    await expect(page.locator(".banner.warn")).toHaveCount(0);
    await report(first, "sensor-1", 21.7);
    await report(second, "sensor-2", 19.2);
    await expect.poll(readings).toEqual(["sensor-2|19.2", "sensor-1|21.7"]);
  });

  await test.step("send a command and get the reply", async () => {
    first.on("message", (_, command, { properties: { responseTopic = "", correlationData } = {} }) =>
      first.publish(responseTopic, `applied ${command}`, { properties: { correlationData } }),
    );
    await first.subscribeAsync("devices/sensor-1/commands");
    await visit(page, "Clients", "Devices");
    await row("sensor-1").getByRole("link").click();
    await expect(field(page.locator("form"), "Topic")).toHaveValue("devices/sensor-1/commands");
    await page.getByText("Advanced").click();
    await fill(page, { Payload: '{"interval": 60}', Timeout: "1m" });
    await button(page, "Send and await reply").click();
    await expect(page.locator("pre")).toHaveText('applied {"interval": 60}');
  });

  await test.step("send alarms to a chat", async () => {
    const chat: string[] = [];
    const address = await listen(
      createServer(async (request, response) => {
        chat.push(JSON.parse(await text(request)).text);
        response.end("ok");
      }),
    );
    await visit(page, "Overview", "Alarms");
    await button(page, "Add webhook").click();
    await field(page, "Service").selectOption("slack");
    await fill(page, { Name: "ops", "Webhook URL": `http://${address}/services/secret` });
    await save(page);
    await row("ops").getByRole("button", { name: "Test" }).click();
    await expect(page.getByText("The webhook accepted the test message.")).toBeVisible();
    expect(chat).toContainEqual(expect.stringContaining("test message"));
  });

  await test.step("revoke a device", async () => {
    await visit(page, "Clients", "Devices");
    await field(page, "Any status").selectOption("Online");
    await expect(page.locator("td:first-child")).toHaveText(["sensor-1", "sensor-2"]);
    await row("sensor-2").getByRole("button", { name: "Revoke" }).click();
    await answer(page, "Revoke", "sensor-2");
    await expect(row("sensor-2")).toHaveCount(0);
    await expect.poll(() => second.connected).toBe(false);
    await expect(connectSecond()).rejects.toThrow("Banned");
  });

  await test.step("back up the broker", async () => {
    await visit(page, "Manage", "Backups");
    await button(page, "Create backup").click();
    const backup = await download(page);
    expect((await broker.api("GET", "/data/files")).data).toMatchObject([{ size: backup.length }]);
    await visit(page, "Manage", "Settings");
    const config = String(await download(page, "Export"));
    expect(config).toContain("INSERT INTO readings");
    for (const secret of [database.password, "services/secret", "PRIVATE KEY"]) expect(config).not.toContain(secret);
  });

  await test.step("grow to three nodes", async () => {
    await first.endAsync();
    await broker.kill("SIGTERM");
    // The nodes share a machine, so each needs its own port for the TLS listener.
    const listeners = (await freePorts(3)).map((port) => ({
      ...SHARED_CPUS,
      "listeners.ssl.devices.bind": `127.0.0.1:${port}`,
      "listeners.ssl.devices.ssl_options.certfile": `${broker.folder}/broker.pem`,
      "listeners.ssl.devices.ssl_options.keyfile": `${broker.folder}/broker.key`,
    }));
    await startCluster(nodes, listeners);
    await expect(async () => {
      for (const path of ["/devices/sensor-1", "/rules/readings"]) await nodes[2].api("GET", path);
      expect(await nodes[2].api("GET", "/users")).toHaveLength(1);
      expect((await nodes[2].api("GET", "/authorization/sources/built_in_database/rules/all")).rules).toHaveLength(1);
      // A partition that is still moving to a new node would disconnect the sensor.
      for (const node of nodes) expect((await node.api("GET", "/cluster")).partitions.balanced).toBe(true);
    }).toPass({ timeout: 90_000 });
    await page.goto(`${nodes[2].url}/nodes`);
    await fill(page, { Username: "admin", Password: PASSWORD });
    await button(page, "Log in").click();
    await expect(page.getByText("In sync", { exact: true })).toHaveCount(3);
    // Like a real device, the sensor tries again if its partition is unavailable.
    await expect(async () => {
      const sensor = await nodes[2].connect(login);
      await Promise.race([report(sensor, "sensor-1", 22.1), once(sensor.stream, "close")]);
      expect(sensor.connected).toBe(true);
    }).toPass({ timeout: 60_000 });
    await expect.poll(readings).toEqual(["sensor-2|19.2", "sensor-1|21.7", "sensor-1|22.1"]);
    await visit(page, "Clients", "Devices");
    await expect(row("sensor-1")).toContainText("Online");
    await field(page, "Any status").selectOption("Revoked");
    await expect(page.locator("td:first-child")).toHaveText(["sensor-2"]);
  });

  await visit(page, "Overview", "Alarms");
  await expect(page.getByText("No alarms.").or(page.getByRole("columnheader", { name: "Duration" }))).toBeVisible();
  for (const node of nodes) {
    const alarms = async () =>
      (await node.api("GET", "/alarms?activated=true")).data.filter(({ name }) => !BUSY_HOST.includes(name));
    // The alarm of a slow start clears 30 seconds after its cause.
    await expect.poll(alarms, { timeout: 60_000 }).toEqual([]);
  }
});
