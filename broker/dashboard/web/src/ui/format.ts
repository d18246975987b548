import { language } from "../locale/translate";
import { isText, writeJson } from "./json";

export const NONE = "–";

export const count = (value?: number | null) =>
  value == null ? NONE : value.toLocaleString(language(), { maximumFractionDigits: Math.abs(value) < 100 ? 1 : 0 });

export const compact = (value: number) => value.toLocaleString("en", { notation: "compact", maximumFractionDigits: 1 });

export function bytes(value?: number | null) {
  if (value == null) return NONE;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${count(value / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power] ?? ""}`;
}

export function duration(milliseconds?: number | null) {
  if (milliseconds == null) return NONE;
  if (milliseconds > 0 && milliseconds < 1) return `${Math.round(milliseconds * 1000)} µs`;
  if (milliseconds < 1000) return `${count(milliseconds)} ms`;
  const seconds = Math.floor(milliseconds / 1000);
  if (seconds < 60) return `${count(milliseconds / 1000)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds / 60) % 60} min`;
  return `${Math.floor(seconds / 86_400)} d ${Math.floor(seconds / 3600) % 24} h`;
}

/** Local time as `2026-02-28 23:59:59`. Words such as `infinity` give a dash. */
export function time(value?: string | number | null) {
  const date = new Date(value ?? NaN);
  return Number.isNaN(date.getTime()) ? NONE : date.toLocaleString("sv");
}

/** The reverse of `time`, for the broker, which reads a time without a zone as UTC. Other text stays as it is. */
export function localTimeToIso(text: string) {
  const [, day, clock = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d[\d:.]*))?$/.exec(text.trim()) ?? [];
  const date = new Date(`${day ?? ""}T${clock}`);
  return Number.isNaN(date.getTime()) ? text : date.toISOString();
}

/** How long before `now`, in the largest whole unit: `5m ago`. */
export function ago(value: string, now: number) {
  const seconds = Math.max(0, now - Date.parse(value)) / 1000;
  const units = [
    ["day", 86_400],
    ["hour", 3600],
    ["minute", 60],
  ] as const;
  const [unit, size] = units.find(([, size]) => seconds >= size) ?? ["second", 1];
  return new Intl.RelativeTimeFormat(language(), { style: "narrow" }).format(-Math.floor(seconds / size), unit);
}

export const pretty = (value: unknown) => writeJson(value, 2);

export const plain = (value: unknown) => (isText(value) ? value : writeJson(value));

export const hex = (payload: Uint8Array) => Array.from(payload, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Undefined if it is not UTF-8. A truncated payload may end within a character. */
export function utf8(payload: Uint8Array, isTruncated = false) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(payload, { stream: isTruncated });
  } catch {
    return undefined;
  }
}

export function parseJson(text = ""): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Indents valid JSON token by token, because parsing would round large integers. */
export function indentJson(text: string) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, 20))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\[\]|\{\}|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") {
      depth -= 1;
      return newLine() + token;
    }
    if (["{", "[", ","].includes(token)) return token + newLine();
    return token === ":" ? ": " : token.trim();
  });
}

export const payloadText = (payload: Uint8Array, isTruncated = false) => utf8(payload, isTruncated) ?? hex(payload);

export const fromBase64 = (text: string) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

export const toBase64 = (text: string) =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
