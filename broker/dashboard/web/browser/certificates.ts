import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** A certificate for loopback, or without `issuer` that of a CA. */
export function issue(folder: string, name: string, issuer?: string) {
  const own = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.pem`;
  const signed = `${own} -CA ${issuer}.pem -CAkey ${issuer}.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1`;
  execFileSync("openssl", (issuer ? signed : own).split(" "), { cwd: folder, stdio: "pipe" });
  const [cert, key] = ["pem", "key"].map((ending) => readFileSync(join(folder, `${name}.${ending}`), "utf8"));
  return { cert, key };
}
