import { expect, test } from "vitest";
import { t } from "./translate";
import zh from "./zh.json";

const sources = import.meta.glob<string>(["../**/*.{ts,tsx}", "!../**/*.{test,d}.ts"], {
  query: "?raw",
  import: "default",
  eager: true,
});
const used = new Set(
  Object.values(sources).flatMap((source) =>
    [...source.matchAll(/\bt\(\s*("(?:[^"\\]|\\.)*")/g)].map((match) => JSON.parse(match[1])),
  ),
);
const placeholders = (text: string) => text.match(/\{\w+\}/g)?.sort();

test("Chinese has exactly the texts that the source uses", () => {
  expect([...used].filter((text) => !(text in zh))).toEqual([]);
  expect(Object.keys(zh).filter((text) => !used.has(text))).toEqual([]);
});

test("translations keep their placeholders", () => {
  for (const [english, chinese] of Object.entries(zh))
    expect(placeholders(chinese), english).toEqual(placeholders(english));
});

test("a value is inserted as it is", () => {
  expect(t("Delete {name}?", { name: "$& {name}" })).toBe("Delete $& {name}?");
});
