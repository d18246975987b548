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

test("a chosen file never replaces another of the same name", () => {
  const files = [
    { name: "gw/types.proto", source: "a" },
    { name: "types.proto", source: "b" },
  ];
  const other = { name: "types.proto", source: "c" };
  expect(withFile(files, other)).toEqual([...files, other]);
  expect(withFile(files, { name: "types.proto", source: "a" })).toEqual(files);
  expect(withFile(files, { name: "s.proto", source: "a" })).toHaveLength(3);
});
