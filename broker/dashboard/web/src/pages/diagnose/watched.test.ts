import { expect, test } from "vitest";
import { payloadOf, reasonCodes } from "./watched";

test("a packet shows each of its reason codes, also that of success", () => {
  expect(reasonCodes({ reason_codes: [0, 1, 0x8a] })).toBe("0x00, 0x01, 0x8A");
  expect(reasonCodes({})).toBe("");
});

test("a binary payload is shown as its bytes, and a cut one is marked", () => {
  expect(payloadOf({ payload: "abc" })).toBe("abc");
  expect(payloadOf({ payload: "abc", payload_size: 4 })).toBe("abc …");
  expect(payloadOf({ payload: "\uFFFD\0", payload_base64: "/wA=", payload_size: 3 })).toBe("ff 00 …");
});
