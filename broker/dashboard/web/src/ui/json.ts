/** JSON whose integers keep all their digits. One that a double would round is held as text behind a noncharacter. */
const MARK = "\uFDD0";
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

const protect = (token: string) =>
  /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${MARK}${token}"` : token;

export const readJson = (text: string): unknown => JSON.parse(text.replace(TOKEN, protect));

export const writeJson = (value: unknown, indent?: number) =>
  (JSON.stringify(value, null, indent) as string | undefined)?.replace(/"\uFDD0(-?\d+)"/g, "$1") ?? "";

/** Whether a value is text, and not such an integer. */
export const isText = (value: unknown): value is string => typeof value === "string" && !value.startsWith(MARK);
