/** HTTP access to the broker. Every function here throws an `ApiError` unless the status is 2xx. */
import createClient from "openapi-fetch";
import { t } from "../locale/translate";
import { noteFailedNodes } from "./failedNodes";
import type { components, paths } from "./schema";
import { session, setSession } from "./session";

export type Schemas = components["schemas"];
export type Json = Record<string, unknown>;

const BASE = "/api/v5";

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

async function checkedFetch(request: Request): Promise<Response> {
  const token = session.get()?.token;
  if (token) request.headers.set("Authorization", `Bearer ${token}`);
  // With credentials, a 401 would open the browser's own login dialog.
  const response = await fetch(request, { credentials: "omit" }).catch(() => {
    throw new ApiError(0, t("The broker is not reachable."));
  });
  noteFailedNodes(request, response);
  if (response.ok) return response;
  const body = (await response.json().catch(() => ({}))) as Partial<Schemas["Error"]>;
  // A wrong password in a form does not end the session.
  if (response.status === 401 && body.code !== "BAD_USERNAME_OR_PWD" && token === session.get()?.token)
    setSession(null);
  // A refused configuration change begins with its author and time, which the user knows.
  const message = body.message?.replace(/^changed by .+? at \S+Z: /, "");
  throw new ApiError(response.status, message ?? `HTTP ${response.status}`);
}

/** The client generated from `openapi.json`. */
export const api = createClient<paths>({ baseUrl: BASE, fetch: checkedFetch });

/** A path whose interpolated parts are percent-encoded. */
export const url = (parts: TemplateStringsArray, ...values: (string | number)[]) =>
  String.raw(parts, ...values.map(encodeURIComponent));

export const stream = (path: string, signal?: AbortSignal) => checkedFetch(new Request(BASE + path, { signal }));

/** For documents whose fields depend on their type, such as connectors and authenticators. */
export async function send<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
  const content =
    body === undefined ? {} : { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  const text = await (await checkedFetch(new Request(BASE + path, { method, ...content }))).text();
  return (text ? JSON.parse(text) : null) as T;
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
