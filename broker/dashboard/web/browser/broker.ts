/** Runs the program `SKEIN_BIN`, on loopback and in a temporary folder. */
import { expect } from "@playwright/test";
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { createSocket } from "node:dgram";
import { once, type EventEmitter } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";

/** Where `scripts/setup` puts servers. */
export const TOOLS = process.env.TOOLS ?? join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "skein/tools");

/** Below the range that the kernel gives to outgoing connections. The Rust and Python tests use the same range. */
const FIRST_PORT = 15000;
const PORT_COUNT = 17000;
let nextPort = process.pid;

function listens(socket: EventEmitter): Promise<boolean> {
  return once(socket, "listening").then(
    () => true,
    () => false,
  );
}

async function canBind(port: number): Promise<boolean> {
  const tcp = createServer().listen(port, "127.0.0.1");
  const udp = createSocket("udp4").bind(port, "127.0.0.1");
  const bound = await Promise.all([listens(tcp), listens(udp)]);
  await Promise.all([once(tcp.close(), "close"), once(udp.close(), "close")]);
  return bound.every(Boolean);
}

/**
 * Reserves ports until this process ends, each by binding an abstract Unix socket.
 */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  for (let tried = 0; ports.length < count; tried++) {
    if (tried === PORT_COUNT) throw new Error("no test port is free");
    const port = FIRST_PORT + (nextPort++ % PORT_COUNT);
    const reservation = createServer().listen(`\0skein-test-port-${port}`).unref();
    if ((await listens(reservation)) && (await canBind(port))) ports.push(port);
    else reservation.close();
  }
  return ports;
}

function program(): string {
  if (!process.env.SKEIN_BIN) throw new Error("set SKEIN_BIN to the path of the broker");
  return process.env.SKEIN_BIN;
}

export class Broker {
  readonly folder = mkdtempSync(join(tmpdir(), "skein-dashboard-"));
  /** The text of its configuration file. */
  config = "";
  url = "";
  log = "";
  mqttUrl = "";
  private process?: ChildProcess;
  private clients: MqttClient[] = [];

  /** `settings` are configuration keys, such as `node.name`. */
  async start(settings: Record<string, string> = {}) {
    const [api, tcp, ws] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const all = {
      "node.shards": "1",
      "api.bind": api,
      "listeners.tcp.default.bind": tcp,
      "listeners.ws.default.bind": ws,
      ...settings,
    };
    const variables = Object.entries(all).map(([key, value]) => [
      `SKEIN__${key.toUpperCase().replaceAll(".", "__")}`,
      value,
    ]);
    this.url = `http://${api}`;
    this.mqttUrl = `mqtt://${tcp}`;
    writeFileSync(join(this.folder, "skein.conf"), this.config);
    this.process = spawn(program(), ["run", "--config", "skein.conf"], {
      cwd: this.folder,
      env: Object.fromEntries(variables),
    });
    for (const output of [this.process.stdout, this.process.stderr]) output?.on("data", (text) => (this.log += text));
    await expect
      .poll(() =>
        fetch(`${this.url}/status`).then(
          ({ status }) => status,
          () => this.log,
        ),
      )
      .toBe(200);
  }

  command(...words: string[]): string {
    return execFileSync(program(), words, { cwd: this.folder, env: {}, encoding: "utf8" }).trim();
  }

  async api(method: string, path: string, body?: unknown) {
    const key = readFileSync(join(this.folder, "data/api.key"), "utf8").trim();
    const headers = { Authorization: `Basic ${btoa(key)}`, "Content-Type": "application/json" };
    const response = await fetch(`${this.url}/api/v5${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    expect(response.ok, `${method} ${path}: ${text}`).toBe(true);
    return text && JSON.parse(text);
  }

  async connect(options: IClientOptions = {}): Promise<MqttClient> {
    const client = await mqtt.connectAsync(this.mqttUrl, { protocolVersion: 5, reconnectPeriod: 0, ...options }, false);
    this.clients.push(client);
    return client;
  }

  /** Ends the process, by default as a crash would. */
  async kill(signal: NodeJS.Signals = "SIGKILL") {
    if (this.process?.kill(signal)) await once(this.process, "exit");
  }

  async stop() {
    for (const client of this.clients) client.end(true);
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Starts these brokers as the nodes `n0`, `n1` and so on of one cluster, each with its item of `settings`. */
export async function startCluster(nodes: Broker[], settings: Record<string, string>[] = []) {
  nodes[0].command("cluster", "keygen", "cluster.key");
  let seed;
  for (const [index, node] of nodes.entries()) {
    const bind = `127.0.0.1:${(await freePorts(1))[0]}`;
    seed ??= bind;
    await node.start({
      "node.name": `n${index}`,
      "cluster.key_file": join(nodes[0].folder, "cluster.key"),
      "cluster.bind": bind,
      "cluster.seeds": seed,
      // The first node has no cluster to wait for.
      ...(index === 0 && { "cluster.join_wait": "0s" }),
      ...settings[index],
    });
  }
  for (const node of nodes)
    await expect.poll(async () => (await node.api("GET", "/cluster")).nodes.length).toBe(nodes.length);
}
