import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { messageTranslator } from "./messages";
import zh from "./zh-messages.json";

const translate = messageTranslator(zh);

/** The format strings in a Rust file or folder of `broker`, each with the code before it. */
function literals(path: string): { text: string; before: string }[] {
  const full = join(process.env.SKEIN_SOURCES ?? "../..", path);
  if (!path.includes(".")) return readdirSync(full).flatMap((name) => literals(join(path, name)));
  if (!path.endsWith(".rs") || path.includes("tests")) return [];
  const [source] = readFileSync(full, "utf8").split("\nmod tests {");
  return [...source.matchAll(/\/\/.*|'\\?"'|"((?:[^"\\]|\\[^])*)"/g)]
    .filter(([, text]) => text)
    .map(({ 1: text, index }) => ({
      text: text
        .replace(/\\\n\s*/g, "")
        .replaceAll('\\"', '"')
        .replace(/\{[\w:?.#]*\}/g, "{}"),
      before: source.slice(Math.max(0, index - 120), index),
    }));
}

/** `client.ts` rewords the errors that mention PUT. */
const untranslated = (all: { text: string }[]) =>
  all
    .map(({ text }) => text)
    .filter(
      (text) => /[a-z] | [a-z]/.test(text) && !/(use|with) PUT\b/.test(text) && !(text in zh) && !translate(text),
    );

test("every explanation of an access decision has a translation", () => {
  const files = ["access/denials/explain.rs", "access/dry_run.rs", "admin/handle/access.rs"];
  const all = files.flatMap((file) => literals(`control/src/${file}`));
  expect(all.length).toBeGreaterThan(50);
  expect(untranslated(all), "zh-messages.json").toEqual([]);
});

test("every message that an API error is constructed with has a translation", () => {
  const all = literals("api/src").filter(({ before }) =>
    /(Problem::\w+\(\s*(ErrorCode::\w+,)?|let message =)\s*(format!\(\s*)?$/.test(before),
  );
  expect(all.length).toBeGreaterThan(100);
  expect(untranslated(all), "zh-messages.json").toEqual([]);
});

test("every translation has its message in the broker, and keeps its arguments", () => {
  const crates = [
    "access",
    "api",
    "config",
    "connectors",
    "control",
    "integration",
    "net",
    "plugins",
    "server",
    "values",
  ];
  const all = [...crates.flatMap((name) => literals(`${name}/src`)), ...literals("../wire/text/src/decode.rs")];
  const known = new Set(all.map(({ text }) => text));
  expect(Object.keys(zh).filter((format) => !known.has(format))).toEqual([]);
  for (const [format, chinese] of Object.entries(zh))
    expect(chinese.match(/(?<=\{)\d/g)?.sort(), format).toEqual(
      format.match(/\{\}/g)?.map((_, index) => `${index + 1}`),
    );
}, 60_000);

test("nested sentences are translated, but names and the text of third parties are not", () => {
  expect(translate("`a.b` must be an integer from 1 to 9, not `$& {1}`")).toBe(
    "`a.b` 必须是1 到 9 之间的整数，而不是 `$& {1}`",
  );
  expect(translate("there is no action `source`")).toBe("动作 `source` 不存在");
  expect(translate("`url` is required")).toBe("`url` 为必填项");
  expect(translate("line 2: invalid UTF-8: save the file as UTF-8, or name its `encoding`, such as gbk")).toBe(
    "第 2 行：不是有效的 UTF-8 文本：请将文件另存为 UTF-8，或指定文件编码（`encoding`），例如 gbk",
  );
  expect(translate("ERROR: cannot cast from text to integer")).toBeUndefined();
});

test("a setting of single sign-on is refused in Chinese", () => {
  expect(translate("`dashboard.sso.clientid`: is required with `issuer`")).toContain("必填项");
  expect(translate("must be the dashboard's address, such as `https://mqtt.example.org`")).toContain("地址");
});
