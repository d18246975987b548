/** Matches settings to their declarations. */

/** Without Markdown. */
export const plainDescription = (text: string) => text.replace(/\[([^\]]+)\]\([^)]*\)/g, "$1").replaceAll("`", "");

/** A list has no declaration of its own, but is a setting while it is empty. Returns the fields of each list's items. */
export function listFields(keys: { key: string }[]) {
  const lists = new Map<string, Set<string>>();
  for (const { key } of keys) {
    const [, list, field] = /^(.*)\[\]\.(\w+)/.exec(key) ?? [];
    if (list && field) lists.set(list, (lists.get(list) ?? new Set<string>()).add(field));
  }
  return [...lists].map(([key, fields]) => ({ key, fields: [...fields].join(", ") }));
}

/** The API changes a list only as a whole. */
export const isInList = (key: string) => /\[\d+\]/.test(key.replace(/"[^"]*"/g, ""));

/** Finds the declaration of a key, or else of the document that contains it. */
export function declarations<K extends { key: string }>(keys: K[]) {
  const patterns = keys.map((declared) => {
    const source = declared.key
      .replace(/\[\]$/, "")
      .replaceAll(".", "\\.")
      .replaceAll("[]", "\\[\\d+\\]")
      .replace(/<[^>]+>/g, '("[^"]*"|[^.]+)');
    return { declared, pattern: new RegExp(`^${source}($|[.[])`) };
  });
  const exact = new Map(keys.map((declared) => [declared.key, declared]));
  const find = (key: string) => exact.get(key) ?? patterns.find(({ pattern }) => pattern.test(key))?.declared;
  // Zones and gateways repeat the keys of MQTT.
  return (key: string) =>
    find(key) ?? find(key.replace(/^(zones|gateway)\.[^.]+\./, "").replace("dtls_options", "ssl_options"));
}
