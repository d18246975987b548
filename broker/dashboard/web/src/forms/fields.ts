/** Forms as data: what a field is, and how its input becomes a request. */
import type { Json } from "../api/client";
import { t } from "../locale/translate";
import { readJson, writeJson } from "../ui/json";
import type { Option } from "../ui/filters";
import { plain } from "../ui/format";

export interface Field {
  /** A dotted path into the request. */
  name: string;
  label: string;
  kind?:
    "text" | "password" | "number" | "switch" | "code" | "json" | "list" | "pairs" | "time" | "file" | "files" | "pem";
  options?: Option[];
  required?: boolean;
  /** Shown, but not editable. */
  fixed?: boolean;
  autoFocus?: boolean;
  help?: string;
  placeholder?: string;
  initial?: unknown;
  wide?: boolean;
  advanced?: boolean;
  /** The title of a collapsed group other than "Advanced". */
  section?: string;
  /** Left as it is in the document, present or not, unless the user edits it. */
  sparse?: boolean;
}

export interface TextFile {
  name: string;
  source: string;
}

/** Adds a file unless it is there already. It replaces none: a browser does not tell the folder, so one of the same name may be another. */
export const withFile = (files: TextFile[], file: TextFile) =>
  files.some((old) => isNamesake(old, file) && old.source === file.source) ? files : [...files, file];

/** Whether `file` has the name of `other`, or the end of its path, so that an import of `file` may find `other`. */
export const isNamesake = (other: TextFile, file: TextFile) => `/${other.name}`.endsWith(`/${file.name}`);

/** What the API shows in place of a secret. Sending it back keeps the secret. */
export const MASK = "******";

export class FieldError extends Error {
  constructor(
    readonly field: string,
    message: string,
  ) {
    super(message);
  }
}

export const isObject = (value: unknown): value is Json =>
  typeof value === "object" && value !== null && !Array.isArray(value);

export const valueAt = (document: unknown, path: string) =>
  path.split(".").reduce((value, step) => (isObject(value) ? value[step] : undefined), document);

/** A copy with one value replaced, or removed if it is undefined. */
export function withValue(document: Json, path: string, value: unknown): Json {
  const [head = "", ...rest] = path.split(".");
  const { [head]: inner, ...others } = document;
  if (rest.length === 0) return value === undefined ? others : { ...document, [head]: value };
  if (value === undefined && !isObject(inner)) return document;
  return { ...document, [head]: withValue(isObject(inner) ? inner : {}, rest.join("."), value) };
}

/** What the input of a field holds at first. */
export function toInput(field: Field, document: Json): unknown {
  const value = valueAt(document, field.name) ?? field.initial;
  if (field.kind === "switch") return value === true || value === "true";
  if (field.kind === "pairs") return Object.entries(isObject(value) ? value : {});
  if (field.kind === "files") return value ?? [];
  if (value == null) {
    const first = field.options?.[0];
    return typeof first === "object" ? first.value : (first ?? "");
  }
  if (field.kind === "list" && Array.isArray(value)) return value.join(", ");
  return field.kind === "json" || typeof value === "object" ? writeJson(value, 2) : plain(value);
}

function fromInput(field: Field, input: unknown): unknown {
  if (field.kind === "switch" || field.kind === "files" || input instanceof Blob) return input;
  if (field.kind === "pairs") {
    const pairs = (input as [string, unknown][]).filter(([name]) => name !== "");
    return pairs.length > 0 ? Object.fromEntries(pairs) : undefined;
  }
  const text = String(input);
  if (text === "") {
    if (field.required) throw new FieldError(field.name, t("This field is required."));
    return undefined;
  }
  switch (field.kind) {
    case "number":
      if (!Number.isFinite(Number(text))) throw new FieldError(field.name, t("Enter a number."));
      return Number(text);
    case "list":
      return text
        .split(",")
        .map((item) => item.trim())
        .filter(Boolean);
    case "time":
      return new Date(text).toISOString();
    case "json":
      try {
        return readJson(text);
      } catch {
        throw new FieldError(field.name, t("This is not valid JSON."));
      }
    default:
      return text;
  }
}

/** The request for these inputs. What `document` has beside the fields is kept. */
export function toRequest(fields: Field[], inputs: Json, document: Json): Json {
  return fields
    .filter(({ name, sparse }) => !sparse || name in inputs)
    .reduce(
      (request, field) =>
        withValue(request, field.name, fromInput(field, inputs[field.name] ?? toInput(field, document))),
      document,
    );
}

/** The fields whose values differ, by their dotted names; `null` for one that was emptied. */
export function changedValues(fields: Field[], before: unknown, after: Json): Json {
  const text = (document: unknown, name: string) => plain(valueAt(document, name) ?? "");
  const changed = fields.filter(({ name }) => text(before, name) !== text(after, name));
  return Object.fromEntries(changed.map(({ name }) => [name, valueAt(after, name) ?? null]));
}

/** The field that an error message of the API quotes or begins with. */
export function blamedField(fields: Field[], message: string): string | undefined {
  const names = [...message.matchAll(/`([\w.]+)`|^([\w.]+)[: ]/g)].map((match) => match[1] ?? match[2] ?? "");
  for (const name of names) {
    const field =
      fields.find((field) => `.${name}`.endsWith(`.${field.name}`)) ??
      fields.find((field) => field.name.endsWith(`.${name}`));
    if (field) return field.name;
  }
  return undefined;
}
