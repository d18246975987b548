/** Draws a form from a JSON Schema without references. */
import { language } from "../locale/translate";
import { valueAt, type Field } from "./fields";

export interface JsonSchema {
  type?: string | string[];
  title?: string;
  description?: string;
  /** Translations by language, which the schema of a plugin may have. */
  "x-i18n"?: Record<string, { title?: unknown; description?: unknown }>;
  format?: string;
  default?: unknown;
  examples?: unknown[];
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, JsonSchema>;
  items?: JsonSchema;
  additionalProperties?: JsonSchema | boolean;
}

/** Objects whose members are rarely changed. */
const ADVANCED = /^(resource_opts|ssl|buffer|socket_opts)\.|^description$|timeout$|^pool_size$/;
const MULTILINE = /(^|\.|_)(sql|body|payload|template|write_syntax)$/;
const ACRONYMS = /\b(url|ssl|tls|sql|qos|id|ttl|ca|sasl)\b/g;

const typeOf = (schema?: JsonSchema | boolean) =>
  typeof schema === "object" ? [schema.type].flat().find((type) => type !== "null") : undefined;

function kindOf(name: string, schema: JsonSchema): Field["kind"] {
  if (schema.format === "password") return "password";
  if (schema.format === "pem") return "pem";
  switch (typeOf(schema)) {
    case "boolean":
      return "switch";
    case "integer":
    case "number":
      return [schema.type].flat().includes("string") ? "text" : "number";
    case "array":
      return typeOf(schema.items) === "string" ? "list" : "json";
    case "object":
      return typeOf(schema.additionalProperties) === "string" ? "pairs" : "json";
    default:
      return MULTILINE.test(name) ? "code" : "text";
  }
}

function labelOf(name: string): string {
  const words = name
    .replace(/^(parameters|resource_opts)\./, "")
    .replace(/[._]/g, " ")
    .replace(ACRONYMS, (word) => (word === "qos" ? "QoS" : word.toUpperCase()));
  return words.charAt(0).toUpperCase() + words.slice(1);
}

function textOf(schema: JsonSchema, key: "title" | "description") {
  const translated = schema["x-i18n"]?.[language()]?.[key];
  return typeof translated === "string" ? translated : schema[key];
}

/** Required fields come first. A default is a placeholder, so that the request has only what the user chose. */
export function fieldsOf(schema: JsonSchema, prefix = "", isNeeded = true, example = schema.examples?.[0]): Field[] {
  const fields = Object.entries(schema.properties ?? {}).flatMap(([key, member]): Field[] => {
    const name = prefix + key;
    const required = isNeeded && schema.required?.includes(key) === true;
    if (member.properties) return fieldsOf(member, `${name}.`, required, example);
    const kind = kindOf(name, member);
    const hint = member.default ?? member.examples?.[0] ?? (required ? valueAt(example, name) : undefined);
    const options = member.enum?.filter((value) => value !== null).map(String);
    return [
      {
        name,
        kind,
        required,
        label: textOf(member, "title") || labelOf(name),
        help: textOf(member, "description")?.replaceAll("`", "").replaceAll("\n", " "),
        advanced: !required && ADVANCED.test(name),
        options: options && (required || member.default != null ? options : ["", ...options]),
        initial: kind === "switch" || options ? member.default : undefined,
        placeholder: hint == null ? undefined : typeof hint === "object" ? JSON.stringify(hint) : String(hint),
      },
    ];
  });
  return fields.toSorted((a, b) => Number(b.required) - Number(a.required));
}
