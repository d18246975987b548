/** CodeMirror's configuration for rule SQL. */
import { autocompletion, closeBrackets, completeFromList, type CompletionSource } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { SQLDialect } from "@codemirror/lang-sql";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { linter, type Diagnostic } from "@codemirror/lint";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { ApiError } from "../api/client";
import { queries } from "../api/queries";
import { checkSql, type RuleEvent } from "../api/rules";
import { canWrite } from "../api/session";

const KEYWORDS = "select from where as and or not in foreach do incase case when then else end div mod";

const FUNCTIONS = `abs ceil floor round power sqrt log exp is_null is_not_null is_num is_str is_map is_array is_empty bool int float str
float2str coalesce coalesce_ne lower upper trim strlen substr find replace split tokens concat pad sprintf regex_match regex_replace
regex_extract join_to_string map_get map_put map_keys map_values map_to_entries nth first last length sublist contains md5 sha sha256
base64_encode base64_decode bin2hexstr hexstr2bin json_encode json_decode subbits gzip gunzip now_timestamp now_rfc3339 format_date
date_to_unix_ts rfc3339_to_unix_ts unix_ts_to_rfc3339 uuid_v4 jq schema_encode schema_decode sparkplug_encode sparkplug_decode`;

const complete: CompletionSource = (context) => {
  const events = queries.getQueryData<RuleEvent[]>(["/rule_events"]) ?? [];
  const topic = context.matchBefore(/\$[\w/]*/);
  if (topic) return { from: topic.from, options: events.map(({ event }) => ({ label: event })) };
  if (context.matchBefore(/\.\w*/) ?? context.tokenBefore(["String", "QuotedIdentifier"])) return null;
  return completeFromList([
    ...KEYWORDS.toUpperCase()
      .split(" ")
      .map((label) => ({ label })),
    ...FUNCTIONS.split(/\s/).map((label) => ({ label, detail: "( )", apply: `${label}(` })),
    ...[...new Set(events.flatMap(({ test_columns }) => Object.keys(test_columns)))].map((label) => ({
      label,
      boost: 1,
    })),
  ])(context);
};

/** The broker's compiler is the judge. It answers `line 1, column 8: …`. */
async function diagnose({ state: { doc } }: EditorView): Promise<Diagnostic[]> {
  try {
    if (canWrite()) await checkSql(doc.toString());
    return [];
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 400) return [];
    const [, row = "1", column = "1"] = /line (\d+), column (\d+)/.exec(error.original) ?? [];
    const line = doc.line(Math.min(Number(row), doc.lines));
    const offset = Array.from(line.text)
      .slice(0, Number(column) - 1)
      .join("").length;
    const length = /^(\w+|.?)/.exec(line.text.slice(offset))?.[0].length ?? 0;
    return [{ from: line.from + offset, to: line.from + offset + length, severity: "error", message: error.message }];
  }
}

const theme = EditorView.theme({
  "&": { border: "1px solid var(--line)", borderRadius: "8px", background: "var(--sunken)", fontSize: "13px" },
  "&.cm-focused": { outline: "none", borderColor: "var(--series-1)" },
  ".cm-scroller": {
    minHeight: "180px",
    maxHeight: "480px",
    fontFamily: "var(--mantine-font-family-monospace)",
    lineHeight: "1.65",
  },
  ".cm-content": { padding: "10px 0", caretColor: "var(--ink)" },
  ".cm-gutters": { border: "none", background: "none", color: "var(--muted)", paddingInline: "6px" },
  ".cm-tooltip": { border: "1px solid var(--line)", background: "var(--surface)" },
});

export const sqlExtensions = () => [
  lineNumbers(),
  history(),
  closeBrackets(),
  bracketMatching(),
  keymap.of([...defaultKeymap, ...historyKeymap]),
  EditorView.lineWrapping,
  EditorView.contentAttributes.of({ "aria-label": "SQL", tabindex: "0" }),
  EditorView.editable.of(canWrite()),
  SQLDialect.define({ keywords: KEYWORDS, doubleQuotedStrings: true }).language,
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.keyword, color: "var(--syntax-keyword)", fontWeight: "600" },
      { tag: tags.string, color: "var(--syntax-string)" },
      { tag: tags.number, color: "var(--syntax-number)" },
      { tag: tags.comment, color: "var(--muted)" },
    ]),
  ),
  autocompletion({ override: [complete], icons: false }),
  linter(diagnose, { delay: 700 }),
  theme,
];
