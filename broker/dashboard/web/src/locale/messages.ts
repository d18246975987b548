/**
 * Translates sentences of the broker. A key of the catalogue is a Rust format string, with `{}` for each argument.
 * In its translation, `{1}` is the first argument as it is, and `{1*}` that argument translated in turn.
 */

/** Longer text is not matched, because patterns with several arguments backtrack. */
const LENGTH_MAX = 1100;

/** The key that a sentence is about. */
const SUBJECT = /^((?:`[^`]+`:?|[\w.]+:) )(.+)$/;

/** The function returns `undefined` for text that the catalogue lacks. */
export function messageTranslator(catalogue: Record<string, string>) {
  const entries = Object.entries(catalogue)
    .sort(([a], [b]) => b.length - a.length)
    .map(([format, translation]) => {
      const parts = format.split("{}").map((part) => part.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"));
      // "{} from {} to {}" would also match the text of a third party.
      const isSuffix = format.startsWith("{}") && translation.includes("{1*}");
      return { pattern: new RegExp(`^${parts.join("(.*?)")}$`), translation, isSuffix };
    });
  return function translate(text: string): string | undefined {
    if (text.length > LENGTH_MAX) return undefined;
    for (const { pattern, translation, isSuffix } of entries) {
      const match = pattern.exec(text);
      if (!match || (isSuffix && (SUBJECT.test(text) || !translate(match[1] ?? "")))) continue;
      return translation.replace(/\{(\d)(\*?)\}/g, (_, index: string, nested: string) => {
        const argument = match[Number(index)] ?? "";
        return (nested && translate(argument)) || argument;
      });
    }
    const [, subject, rest] = SUBJECT.exec(text) ?? [];
    const translated = rest && translate(rest);
    return translated && `${subject}${translated}`;
  };
}
