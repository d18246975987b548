import { expect, onTestFinished, test, vi } from "vitest";
import { localTimeToIso, plain } from "./format";
import { readJson, writeJson } from "./json";

test("integers above 2^53 keep their digits, and text stays text", () => {
  const text = String.raw`{"a":[9007199254740993,-18446744073709551615,1.5,7],"b":"\" 9007199254740993"}`;
  expect(writeJson(readJson(text))).toBe(text);
  expect(plain(readJson("9007199254740993"))).toBe("9007199254740993");
});

test("a time without a zone is local", () => {
  vi.stubEnv("TZ", "Asia/Shanghai");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(localTimeToIso("2027-01-31 08:30")).toBe("2027-01-31T00:30:00.000Z");
  expect(localTimeToIso("2027-01-31")).toBe("2027-01-30T16:00:00.000Z");
  for (const other of ["17", "-1h", "2027-01-31T08:30:00Z", "2027-13-45"]) expect(localTimeToIso(other)).toBe(other);
});
