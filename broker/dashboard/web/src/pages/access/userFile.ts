/** Files of users: the names in one to import, for a preview (the broker validates it), and generated secrets. */

/** The broker looks as far for a table's header. */
const HEADER_LINES = 20;

function rowsOf(text: string, delimiter: string): string[][] {
  const rows: string[][] = [[]];
  const cell = new RegExp(`(?: *"([^"]*(?:""[^"]*)*)" *|([^${delimiter}\\n]*))(${delimiter}|\\n|$)`, "g");
  for (const [, quoted, bare = "", end] of text.matchAll(cell)) {
    rows.at(-1)?.push(quoted?.replaceAll('""', '"') ?? bare);
    if (end !== delimiter) rows.push([]);
  }
  return rows.filter((row) => row.some((value) => value.trim()));
}

function tableNames(rows: string[][]): string[] | undefined {
  const isName = (title: string) => /^user(id|name)?$/i.test(title.replace(/[\s_-]/g, ""));
  const header = rows
    .slice(0, HEADER_LINES)
    .find((row) => row.some(isName) && row.some((title) => /^\s*password/i.test(title)));
  if (!header) return undefined;
  const column = header.findIndex(isName);
  const isPadded = header.some((title) => title !== title.trim());
  return rows
    .slice(rows.indexOf(header) + 1)
    .filter((row) => row.join() !== header.join() && !(row[0]?.startsWith("#") && row.length < header.length))
    .map((row) => row[column] ?? "")
    .map((name) => (isPadded ? name.trim() : name).replace(/^'(?='*[=+\-@])/, ""));
}

/** Empty if the format is not recognized. */
export function userNames(file: string): string[] {
  const text = file.replace(/\r\n?/g, "\n");
  if (/^\s*[[{]/.test(text))
    return [...text.matchAll(/"user_id"\s*:\s*("(?:[^"\\]|\\.)*")/g)].map(
      ([, name = ""]) => JSON.parse(name) as string,
    );
  for (const delimiter of ",;\t") {
    const names = tableNames(rowsOf(text, delimiter));
    if (names) return names;
  }
  const lines = text.split("\n").filter((line) => !/^\s*(#|$)/.test(line));
  const names = lines.flatMap((line) => /^\s*([^:"]+):"?(\$|SCRAM-)/.exec(line)?.[1] ?? []);
  return names.length === lines.length ? names : [];
}

/** CSV. A name that a spreadsheet would run as a formula gets a leading apostrophe, which an import removes. */
export function secretsTable(users: { user_id: string; password: string }[]): string {
  const cell = (text: string) => (/[\s,;"]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  const rows = users.map(({ user_id, password }) => `${cell(user_id.replace(/^(?='*[=+\-@])/, "'"))},${password}\n`);
  return `user_id,password\n${rows.join("")}`;
}
