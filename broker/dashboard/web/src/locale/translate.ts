/** Translation. The English text is the key; `{name}` is a placeholder. */
import { messageTranslator } from "./messages";

export type Language = "en" | "zh";

const STORAGE_KEY = "skein.language";
let dictionary: Record<string, string> = {};
let translateMessage: ReturnType<typeof messageTranslator> | undefined;
let current: Language = "en";

export const language = () => current;

/** Must finish before the first call of `t`. */
export async function loadLanguage() {
  current = (localStorage.getItem(STORAGE_KEY) ?? navigator.language).startsWith("zh") ? "zh" : "en";
  document.documentElement.lang = current === "zh" ? "zh-CN" : "en";
  if (current === "zh") dictionary = (await import("./zh.json")).default;
}

/** Loads the catalogue of `brokerText`, which is too large for the first page. On failure, texts stay English. */
export async function loadBrokerTexts() {
  if (current !== "zh" || translateMessage) return;
  const catalogue = await import("./zh-messages.json").catch(() => undefined);
  if (catalogue) translateMessage = messageTranslator(catalogue.default);
}

export function switchLanguage(next: Language) {
  localStorage.setItem(STORAGE_KEY, next);
  location.reload();
}

export function t(text: string, values: Record<string, string | number> = {}): string {
  return (dictionary[text] ?? text).replace(/\{(\w+)\}/g, (whole, name: string) => String(values[name] ?? whole));
}

/** Translates the lines of a text from the broker, after `loadBrokerTexts`. Unknown ones stay as they are. */
export const brokerText = (text: string) => text.replace(/.+/g, (line) => translateMessage?.(line) ?? line);
