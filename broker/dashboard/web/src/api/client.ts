/** HTTP access to the broker. Every function here throws an `ApiError` unless the status is 2xx. */
import createClient, { defaultPathSerializer } from "openapi-fetch";
import { BASE_PATH } from "../base";
import { describeError } from "../locale/errors";
import { loadBrokerTexts, t } from "../locale/translate";
import { readJson, writeJson } from "../ui/json";
import { describeChange, editable } from "./differences";
import { noteFailedNodes } from "./failedNodes";
import type { components, paths } from "./schema";
import { expired, expireSession, session } from "./session";

export type Schemas = components["schemas"];
export type Json = Record<string, unknown>;

const BASE = `${BASE_PATH}/api/v5`;

/** The paths that need no token. */
const LOGIN_PATHS = ["/login", "/setup", "/sso", "/sso/login", "/sso/callback"];

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** A node did not answer, so a 404 does not prove absence. */
    readonly isPartial = false,
    /** The message before translation, for finding the field or the position that it names. */
    readonly original = message,
  ) {
    super(message);
  }
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Rewords what an error says to the author of a program, and translates it. */
function errorOf({ status, headers }: Response, { code, message }: Partial<Schemas["Error"]>) {
  const error = (text: string, original?: string) =>
    new ApiError(status, text, headers.has("Skein-Failed-Nodes"), original);
  if (message === undefined) return error(t("The server answered with status {status}.", { status }));
  if (code === "PRECONDITION_FAILED") return error(staleText());
  if (/(use|with) PUT\b/.test(message)) return error(t("This name is already in use."));
  const original = message
    .replace(/^changed by .+? at \S+Z: /gm, "")
    .replace(/^Failed to deserialize the JSON body into the target type: (.*?)( at line \d+ column \d+)?$/, "$1");
  return error(describeError(code, original), original);
}

/** A browser resolves `.` and `..` in a path even if they are percent-encoded. The API removes this prefix again. */
const segment = (name: unknown) => String(name).replace(/^\uFFFF*\.\.?$/, "\uFFFF$&");

export const isNotFound = (error: unknown): error is ApiError => error instanceof ApiError && error.status === 404;

/** The `ETag` of each document that `send` has read or written, and how to read it again. */
const tags = new WeakMap<object, { tag: string; reread?: () => Promise<object> }>();

/** The document behind each result of `ifMatch`. */
const bases = new WeakMap<object, object>();

/** The value that the last conflict has shown in each open editor of `readUnchanged`. */
const acknowledged = new WeakMap<object, unknown>();

const isDocument = (value: unknown): value is object => typeof value === "object" && value !== null;

/** Gives a copy of a document the tag of the original. */
export function inheritTag<T>(copy: T, original: unknown): T {
  const tag = isDocument(original) && tags.get(original);
  if (tag && isDocument(copy)) tags.set(copy, tag);
  return copy;
}

/** The header that makes a write fail with 412 if `basis`, a result of `send`, is no longer current. */
export function ifMatch(basis?: object): Record<string, string> {
  const tag = basis && tags.get(basis)?.tag;
  if (!tag) return {};
  const headers = { "If-Match": tag };
  bases.set(headers, basis);
  return headers;
}

const staleText = () => t("Someone else has changed this since you opened it. Nothing was saved. Open it again.");
export const staleError = (change = "") => new ApiError(412, [staleText(), change].filter(Boolean).join(" "));

/** Someone else has changed `basis`. The resource is now `current`, and `change` describes the difference. */
export class ConflictError extends ApiError {
  constructor(
    readonly basis: unknown,
    readonly current: object,
    readonly change: string,
  ) {
    super(
      412,
      change
        ? t(
            "Someone else has changed this since you opened it: {change}. Nothing was saved. Save again to replace their change.",
            { change },
          )
        : t("Someone else has saved this since you opened it. Nothing was saved. Save again to replace their version."),
    );
  }
}

/** Says what someone else has changed in `basis`. Once the user has seen that, saving again replaces it. */
async function conflict(basis?: object) {
  const reread = basis && tags.get(basis)?.reread;
  const current = await reread?.().catch(() => undefined);
  if (!current) return staleError();
  inheritTag(basis, current);
  return new ConflictError(basis, current, describeChange(editable(basis), editable(current)));
}

/** The header of a change that the user knows to end authentication or the ACL, or to delete stored messages. */
export const OPEN_ACCESS = { "Skein-Confirm": "open-access" };

/** Asks the user about such a change, and throws on a no. */
let confirmOpenAccess: ((warning: string, deletesMessages: boolean) => Promise<void>) | undefined;
export const onOpenAccess = (ask: typeof confirmOpenAccess) => void (confirmOpenAccess = ask);

async function checkedFetch(request: Request): Promise<Response> {
  const token = session.get()?.token;
  const loggedOut = () => new ApiError(401, t("The login had expired. Try again."));
  const isLogin = LOGIN_PATHS.some((path) => request.url.endsWith(BASE + path));
  if (!isLogin && !request.headers.has("Authorization")) {
    // Without a token, the broker's challenge would open the browser's own login dialog.
    if (!token || expired.get()) throw loggedOut();
    request.headers.set("Authorization", `Bearer ${token}`);
  }
  // An upload never needs confirmation, and is not kept for a second attempt.
  const repeated = (request.headers.get("Content-Type") ?? "json").includes("json") ? request.clone() : undefined;
  // A proxy in front of the broker may need its cookie.
  const response = await fetch(request, { credentials: "same-origin" }).catch(() => {
    throw new ApiError(0, t("The broker is not reachable."));
  });
  noteFailedNodes(request, response);
  if (response.ok) return response;
  if (response.status === 403 && (await response.clone().text()).startsWith("this origin is not allowed"))
    throw new ApiError(
      403,
      t("The broker refuses pages from {origin}. Add it to api.allowed_origins.", { origin: location.origin }),
    );
  const body = (await response.json().catch(() => ({}))) as Partial<Schemas["Error"]>;
  // A wrong password in a form does not end the session.
  if (response.status === 401 && body.code !== "BAD_USERNAME_OR_PWD" && !isLogin) {
    if (token && token === session.get()?.token) expireSession();
    throw loggedOut();
  }
  await loadBrokerTexts();
  if (
    body.code === "CONFIRMATION_REQUIRED" &&
    repeated &&
    confirmOpenAccess &&
    !repeated.headers.has("Skein-Confirm")
  ) {
    // The warnings stand between a preamble and a line that tells a program how to confirm.
    const warnings = body.message?.replace(/^.*?: |\n.*$/gs, "").split("; ") ?? [];
    const deletesMessages = !warnings.some((text) => /\bends\b|can't log in/.test(text));
    await confirmOpenAccess(warnings.map((text) => describeError(body.code, text)).join("; "), deletesMessages);
    for (const [name, value] of Object.entries(OPEN_ACCESS)) repeated.headers.set(name, value);
    return checkedFetch(repeated);
  }
  throw errorOf(response, body);
}

/** The client generated from `openapi.json`. */
export const api = createClient<paths>({
  baseUrl: BASE,
  fetch: checkedFetch,
  pathSerializer: (path, names) =>
    defaultPathSerializer(path, Object.fromEntries(Object.entries(names).map(([key, name]) => [key, segment(name)]))),
});

/** A path whose interpolated parts are percent-encoded. */
export function url(parts: TemplateStringsArray, ...values: (string | number)[]) {
  const isInPath = (index: number) => parts[index]?.endsWith("/");
  return String.raw(
    parts,
    ...values.map((value, index) => encodeURIComponent(isInPath(index) ? segment(value) : value)),
  );
}

export const stream = (path: string, signal?: AbortSignal) => checkedFetch(new Request(BASE + path, { signal }));

/** For documents whose fields depend on their type, such as connectors and authenticators. */
export async function send<T = unknown>(
  method: string,
  path: string,
  body?: unknown,
  headers: Record<string, string> = {},
): Promise<T> {
  const content =
    body === undefined
      ? { headers }
      : { body: writeJson(body), headers: { ...headers, "Content-Type": "application/json" } };
  const response = await checkedFetch(new Request(BASE + path, { method, ...content })).catch(
    async (error: unknown) => {
      throw error instanceof ApiError && error.status === 412 && bases.has(headers)
        ? await conflict(bases.get(headers))
        : error;
    },
  );
  const text = await response.text();
  const document = (text ? readJson(text) : null) as T;
  const tag = response.headers.get("ETag");
  const reread = method === "POST" ? undefined : () => send<object>("GET", path);
  if (tag && isDocument(document)) tags.set(document, { tag, reread });
  return document;
}

/** Reads a resource for an editor. `save` fails if someone else has changed the resource meanwhile. */
export async function readForUpdate<T extends object = Json>(path: string) {
  const current = await send<T>("GET", path);
  return { current, save: (body: unknown, to = path) => send("PUT", to, body, ifMatch(current)) };
}

/** Reads settings that the resource at `path` does not show, although its tag covers them. */
export async function readTaggedBy<T extends object>(path: string, read: () => Promise<T>): Promise<T> {
  const tag = tags.get(await send<object>("GET", path))?.tag;
  const settings = await read();
  if (tag) tags.set(settings, { tag, reread: () => readTaggedBy(path, read) });
  return settings;
}

/**
 * Reads a resource that a page has shown, for its tag. Throws if the `part` that will be replaced has changed since.
 * `part` runs after the tag is read, so the tag also guards what `part` reads.
 * `draft` is an object that lives as long as an editor's input: once the user has seen the change, saving again replaces it.
 */
export async function readUnchanged<T extends object>(
  path: string,
  shown: unknown,
  part: (current: T) => unknown,
  draft?: object,
) {
  const current = await find<T>(path);
  if (!current) throw staleError();
  const seen = draft && acknowledged.has(draft) ? acknowledged.get(draft) : shown;
  const now = await part(current);
  if (JSON.stringify(now) === JSON.stringify(seen)) return current;
  if (!draft) throw staleError(describeChange(seen, now));
  acknowledged.set(draft, now);
  throw new ConflictError(shown, current, describeChange(seen, now));
}

/** Reads what may not exist. */
export const find = <T>(path: string) =>
  send<T>("GET", path).catch((error: unknown) => {
    if (isNotFound(error)) return undefined;
    throw error;
  });

/** Reads the pages of a list until it ends or has `max` rows. */
export async function readPages<R>(path: string, max: number, filters: Record<string, string> = {}) {
  const rows: R[] = [];
  const query = new URLSearchParams({ ...filters, limit: String(Math.min(max, 10_000)) });
  for (;;) {
    const { data, meta } = await send<{ data: R[]; meta: Schemas["PageMeta"] }>("GET", `${path}?${query}`);
    rows.push(...data);
    if (!meta.hasnext || !meta.cursor || rows.length >= max) return { rows, isComplete: !meta.hasnext };
    query.set("cursor", meta.cursor);
  }
}

/** Posts a file as the one field of a form. */
export async function upload(path: string, field: string, file: File) {
  const body = new FormData();
  body.set(field, file);
  await checkedFetch(new Request(BASE + path, { method: "POST", body }));
}

/** Posts a file as the whole body. */
export async function sendFile<T>(path: string, body: Blob | string, type: string) {
  const request = new Request(BASE + path, { method: "POST", body, headers: { "Content-Type": type } });
  return (await (await checkedFetch(request)).json()) as T;
}

export function saveFile(name: string, content: Blob) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export async function download(path: string, name: string) {
  saveFile(name, await (await stream(path)).blob());
}
