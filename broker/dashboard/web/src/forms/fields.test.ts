import { expect, test } from "vitest";
import { blamedField, toRequest, withFile, type Field } from "./fields";

const fields: Field[] = [
  { name: "server", label: "", required: true },
  { name: "ssl.enable", label: "", kind: "switch" },
  { name: "pool.size", label: "", kind: "number" },
  { name: "headers", label: "", kind: "pairs" },
];

test("a request keeps unknown members and drops emptied ones", () => {
  const document = { server: "a", ssl: { enable: true, verify: 1 }, pool: { size: 8 }, other: 2 };
  expect(
    toRequest(
      fields,
      {
        "pool.size": "",
        "ssl.enable": false,
        headers: [
          ["x.y", "1"],
          ["", ""],
        ],
      },
      document,
    ),
  ).toEqual({ server: "a", ssl: { enable: false, verify: 1 }, pool: {}, other: 2, headers: { "x.y": "1" } });
});

test("bad input names its field", () => {
  expect(() => toRequest(fields, {}, {})).toThrow(expect.objectContaining({ field: "server" }));
  expect(() => toRequest(fields, { server: "a", "pool.size": "x" }, {})).toThrow(
    expect.objectContaining({ field: "pool.size" }),
  );
});

test("an API error is shown at the field that it names", () => {
  expect(blamedField(fields, "changed by a: `connectors.x.pool.size` must be an integer, not `server`")).toBe(
    "pool.size",
  );
  expect(blamedField(fields, "server: no port")).toBe("server");
  expect(blamedField(fields, "the broker is busy")).toBeUndefined();
});

test("a chosen file replaces the one with its name in any folder", () => {
  const files = [{ name: "gw/gw.proto", source: "old" }];
  expect(withFile(files, { name: "gw.proto", source: "new" })).toEqual([{ name: "gw/gw.proto", source: "new" }]);
  expect(withFile(files, { name: "w.proto", source: "" })).toHaveLength(2);
});
