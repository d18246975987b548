import { expect, test } from "vitest";
import { stubServer } from "../api/stubServer";
import { CAPTURE_BYTES, capturedMessage, publisherColumns } from "./capture";

const message = { topic: "t", clientid: "c", qos: 1 };
const columns = { ...message, flags: { retain: false, dup: false } };

test("a captured message keeps its long or binary payload", () => {
  const payload = "x".repeat(300);
  expect(capturedMessage({ ...message, payload })).toEqual({ ...columns, payload });
  const payload_base64 = "/wA=";
  expect(capturedMessage({ ...message, payload: "\uFFFD\0", payload_base64 })).toEqual({ ...columns, payload_base64 });
});

test("a cut message is refused, for its size or for the role", () => {
  const cut = (payload_size: number) => () => capturedMessage({ ...message, payload: "x", payload_size });
  expect(cut(CAPTURE_BYTES + 1)).toThrow("too large");
  for (const size of [257, CAPTURE_BYTES]) expect(cut(size)).toThrow("Only an administrator");
});

test("a captured message keeps its flags and its publisher's address", () => {
  expect(capturedMessage({ ...message, retain: true, peername: "10.0.0.1:5" })).toMatchObject({
    flags: { retain: true, dup: false },
    peername: "10.0.0.1:5",
    peerhost: "10.0.0.1",
  });
  expect(capturedMessage({ ...message, peername: "[::1]:5" }).peerhost).toBe("::1");
});

test("the publisher's username and attributes are read from its session, if it still has one", async () => {
  const publisher = { username: "joe", client_attrs: { site: "a" } };
  stubServer(async ({ url }) => Response.json(publisher, { status: url.endsWith("/clients/c") ? 200 : 404 }));
  expect(await publisherColumns("c")).toEqual(publisher);
  expect(await publisherColumns("gone")).toBeUndefined();
});
