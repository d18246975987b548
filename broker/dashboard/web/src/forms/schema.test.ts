import { expect, test } from "vitest";
import { fieldsOf } from "./schema";

test("a schema becomes fields, the required ones first", () => {
  const fields = fieldsOf({
    required: ["url"],
    properties: {
      headers: { type: "object", additionalProperties: { type: "string" } },
      ssl: { required: ["password"], properties: { password: { type: ["string", "null"], format: "password" } } },
      qos: { type: "integer", enum: [0, 1], default: 1 },
      url: { type: "string", examples: ["http://localhost"] },
    },
  });
  expect(fields).toMatchObject([
    { name: "url", label: "URL", required: true, placeholder: "http://localhost" },
    { name: "headers", kind: "pairs" },
    { name: "ssl.password", kind: "password", required: false, advanced: true },
    { name: "qos", kind: "number", options: ["0", "1"], initial: 1 },
  ]);
});
