import { expect, test } from "vitest";
import { CAPTURE_BYTES, capturedMessage } from "./capture";

const message = { topic: "t", clientid: "c", qos: 1 };

test("a captured message keeps its long or binary payload", () => {
  const payload = "x".repeat(300);
  expect(capturedMessage({ ...message, payload })).toEqual({ ...message, payload });
  const payload_base64 = "/wA=";
  expect(capturedMessage({ ...message, payload: "\uFFFD\0", payload_base64 })).toEqual({ ...message, payload_base64 });
});

test("a cut message is refused, for its size or for the role", () => {
  const cut = (payload_size: number) => () => capturedMessage({ ...message, payload: "x", payload_size });
  expect(cut(CAPTURE_BYTES + 1)).toThrow("too large");
  for (const size of [257, CAPTURE_BYTES]) expect(cut(size)).toThrow("Only an administrator");
});
