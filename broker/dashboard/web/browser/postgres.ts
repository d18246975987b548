/** A PostgreSQL server on loopback, from those that `scripts/setup` unpacks. */
import { expect } from "@playwright/test";
import { execFileSync, spawn, spawnSync, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts, TOOLS } from "./broker";

/** PostgreSQL refuses to run as root. */
const NOBODY = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;

export class Postgres {
  readonly password = "only the broker knows";
  port = 0;
  // Unlike /tmp, this is usually on the file system of the programs, where hard links will do.
  private folder = mkdtempSync("/var/tmp/skein-postgres-");
  private programs = join(TOOLS, "servers");
  private process?: ChildProcess;

  private get options() {
    const login = { PGHOST: "127.0.0.1", PGPORT: String(this.port), PGUSER: "fleet", PGPASSWORD: this.password };
    return { ...NOBODY, cwd: this.folder, env: { PATH: `${this.programs}/bin:/usr/bin:/bin`, ...login } };
  }

  /** Creates the user `fleet` and its database of the same name. */
  async start() {
    [this.port] = await freePorts(1);
    if (NOBODY) {
      // That user cannot enter root's home.
      const copy = ["--archive", "--no-target-directory", realpathSync(this.programs), join(this.folder, "servers")];
      if (spawnSync("cp", [...copy, "--link"]).status !== 0) execFileSync("cp", copy);
      this.programs = join(this.folder, "servers");
      chownSync(this.folder, NOBODY.uid, NOBODY.gid);
    }
    writeFileSync(join(this.folder, "secret"), this.password);
    execFileSync("initdb", "-D data -U fleet --pwfile secret -A scram-sha-256 --no-sync".split(" "), this.options);
    const flags = ["-D", "data", "-h", "127.0.0.1", "-k", this.folder, "--fsync=off"];
    this.process = spawn("postgres", flags, { ...this.options, stdio: "ignore" });
    await expect.poll(() => spawnSync("pg_isready", this.options).status).toBe(0);
    execFileSync("createdb", this.options);
  }

  /** Returns the rows, with `|` between columns. */
  query(sql: string) {
    return execFileSync("psql", ["-XAtc", sql], this.options).toString().trim().split("\n");
  }

  async stop() {
    if (this.process?.kill("SIGQUIT")) await once(this.process, "exit");
    rmSync(this.folder, { recursive: true, force: true });
  }
}
