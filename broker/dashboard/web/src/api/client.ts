/** HTTP access to the broker. Every function here throws an `ApiError` unless the status is 2xx. */
import createClient from "openapi-fetch";
import { BASE_PATH } from "../base";
import { t } from "../locale/translate";
import { noteFailedNodes } from "./failedNodes";
import type { components, paths } from "./schema";
import { expired, expireSession, session } from "./session";

export type Schemas = components["schemas"];
export type Json = Record<string, unknown>;

const BASE = `${BASE_PATH}/api/v5`;

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Rewords what an error says to the author of a program. */
function explain(status: number, message?: string) {
  if (message === undefined) return t("The server answered with status {status}.", { status });
  if (/(use|with) PUT\b/.test(message)) return t("This name is already in use.");
  return message
    .replace(/^changed by .+? at \S+Z: /, "")
    .replace(/^Failed to deserialize the JSON body into the target type: (.*?)( at line \d+ column \d+)?$/, "$1");
}

/** A browser resolves `.` and `..` even if they are percent-encoded, which would address another resource. */
function checkSegments(segments: unknown[]) {
  if (segments.includes(".") || segments.includes(".."))
    throw new ApiError(0, t("A browser cannot request the names . and .. in a path. Use the command line."));
}

async function checkedFetch(request: Request): Promise<Response> {
  const token = session.get()?.token;
  const loggedOut = () => new ApiError(401, t("The login had expired. Try again."));
  const isLogin = request.url.endsWith(`${BASE}/login`) || request.url.endsWith(`${BASE}/setup`);
  if (expired.get() && !isLogin) throw loggedOut();
  if (token && !isLogin) request.headers.set("Authorization", `Bearer ${token}`);
  // With credentials, a 401 would open the browser's own login dialog.
  const response = await fetch(request, { credentials: "omit" }).catch(() => {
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
  throw new ApiError(response.status, explain(response.status, body.message));
}

/** The client generated from `openapi.json`. */
export const api = createClient<paths>({ baseUrl: BASE, fetch: checkedFetch });
api.use({ onRequest: ({ params }) => checkSegments(Object.values(params.path ?? {})) });

/** A path whose interpolated parts are percent-encoded. */
export const url = (parts: TemplateStringsArray, ...values: (string | number)[]) =>
  String.raw(parts, ...values.map(encodeURIComponent));

export const stream = (path: string, signal?: AbortSignal) => checkedFetch(new Request(BASE + path, { signal }));

/** For documents whose fields depend on their type, such as connectors and authenticators. */
export async function send<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
  checkSegments(path.replace(/\?.*/, "").split("/"));
  const content =
    body === undefined ? {} : { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  const text = await (await checkedFetch(new Request(BASE + path, { method, ...content }))).text();
  return (text ? JSON.parse(text) : null) as T;
}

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
