import { beforeEach, expect, test } from "vitest";
import { ifMatch, readForUpdate, readTaggedBy, readUnchanged, send, type ConflictError } from "./client";
import { stubServer } from "./stubServer";

/** What the server has at every path. The path `/status` has its tag, but not its content. */
let stored: object;

async function serve(request: Request) {
  const tag = () => ({ ETag: `"${btoa(JSON.stringify(stored))}"` });
  if (request.method === "PUT") {
    if (request.headers.get("If-Match") !== tag().ETag)
      return Response.json({ code: "PRECONDITION_FAILED", message: "stale" }, { status: 412 });
    stored = (await request.json()) as object;
  }
  return Response.json(request.url.endsWith("/status") ? {} : stored, { headers: tag() });
}

beforeEach(() => {
  stubServer(serve);
  stored = { qos: 0 };
});

test("a stale save shows the other change, and only the next one replaces it", async () => {
  const { save } = await readForUpdate("/a");
  stored = { qos: 1 };
  await expect(save({ qos: 2 })).rejects.toThrow("qos: 0 → 1");
  expect(stored).toEqual({ qos: 1 });
  await save({ qos: 2 });
  expect(stored).toEqual({ qos: 2 });
});

test("input can be saved after a change that has nothing to show", async () => {
  const { save } = await readForUpdate("/a");
  stored = { qos: 0, last_modified_at: 1 };
  await expect(save({ qos: 2 })).rejects.toThrow("Save again");
  await save({ qos: 2 });
  expect(stored).toEqual({ qos: 2 });
});

test("a conflict shows the edited settings, even if another resource has their tag", async () => {
  const settings = await readTaggedBy("/status", () => send<object>("GET", "/a"));
  const save = () => send("PUT", "/status", { qos: 2 }, ifMatch(settings));
  stored = { qos: 1 };
  await expect(save()).rejects.toThrow("qos: 0 → 1");
  await save();
  expect(stored).toEqual({ qos: 2 });
});

test("an editor of a part is told of each change of it once, and a stale list always", async () => {
  const read = (draft?: object) => readUnchanged("/a", 0, ({ qos }: { qos: number }) => qos, draft);
  const draft = {};
  for (const qos of [1, 2]) {
    stored = { qos };
    await expect(read(draft)).rejects.toThrow(`${qos - 1} → ${qos}`);
    expect(await read(draft)).toEqual({ qos });
    await expect(read()).rejects.toThrow("Open it again");
  }
});

test("a conflict has the current document, which is a basis for the next save", async () => {
  const { current, save } = await readForUpdate("/a");
  stored = { qos: 1 };
  const conflict = (await save({ qos: 2 }).catch((error: unknown) => error)) as ConflictError;
  expect(conflict.basis).toBe(current);
  expect(conflict.current).toEqual({ qos: 1 });
  await send("PUT", "/a", { qos: 2 }, ifMatch(conflict.current));
  expect(stored).toEqual({ qos: 2 });
});

test("a change after a part was read from another resource fails the save", async () => {
  async function part() {
    const { qos } = await send<{ qos: number }>("GET", "/a");
    stored = { qos: 1 };
    return qos;
  }
  const basis = await readUnchanged("/status", 0, part);
  await expect(send("PUT", "/status", { qos: 2 }, ifMatch(basis))).rejects.toMatchObject({ status: 412 });
  expect(stored).toEqual({ qos: 1 });
});
