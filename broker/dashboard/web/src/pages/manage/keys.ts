/** Matches settings to their declarations. */

/** Without Markdown. */
export const plainDescription = (text: string) => text.replace(/\[([^\]]+)\]\([^)]*\)/g, "$1").replaceAll("`", "");

/** Finds the declaration of a key, or else of the document that contains it. */
export function declarations<K extends { key: string }>(keys: K[]) {
const patterns = keys.map((declared) => {
const source = declared.key.replaceAll(".", "\\.").replaceAll("[]", "\\[\\d+\\]").replace(/<\w+>/g, '("[^"]*"|[^.]+)');
return { declared, pattern: new RegExp(`^${source}($|[.[])`) };
});
const exact = new Map(keys.map((declared) => [declared.key, declared]));
const find = (key: string) => exact.get(key) ?? patterns.find(({ pattern }) => pattern.test(key))?.declared;
// Zones and gateways repeat the keys of MQTT.
return (key: string) => find(key) ?? find(key.replace(/^(zones|gateway)\.[^.]+\./, ""));
}
