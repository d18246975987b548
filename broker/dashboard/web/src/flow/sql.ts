/** The translation between steps and SQL text. Expressions stay text: only the statement's outline is parsed. */
import { OPERATORS, type Condition, type Output, type Step } from "./model";

type Filter = Extract<Step, { kind: "filter" }>;

/** The text with everything in quotes, brackets and CASE … END replaced by `_`; null if they are unbalanced. */
function outline(text: string): string | null {
  let depth = 0;
  let isBalanced = true;
  const masked = text.replace(/'[^']*'|"[^"]*"|[\w.$]+|[^]/g, (token) => {
    if (/^(\(|\[|case)$/i.test(token)) depth += 1;
    const isHidden = depth > 0 || /^['"]/.test(token);
    if (/^(\)|\]|end)$/i.test(token)) depth -= 1;
    if (depth < 0 || token === "'" || token === '"') isBalanced = false;
    return isHidden ? "_".repeat(token.length) : token;
  });
  return isBalanced && depth === 0 ? masked : null;
}

/** Splits at a separator that is not nested in anything. */
function split(text: string, separator: RegExp): string[] {
  const parts = [];
  let start = 0;
  for (const match of (outline(text) ?? "").matchAll(separator)) {
    parts.push(text.slice(start, match.index).trim());
    start = match.index + match[0].length;
  }
  return [...parts, text.slice(start).trim()];
}

const keyword = (word: string) => new RegExp(`(?<=^|\\s)(?:${word})(?=\\s)`, "gi");

/** Whether the text has this word outside of brackets, even without spaces around it. */
const mentions = (text: string, word: string) =>
  new RegExp(`(?<![\\w.$])(${word})(?![\\w.$])`, "i").test((outline(text) ?? text).replace(/_{2,}/g, " "));

function unwrap(text: string): string {
  const inner = text.slice(1, -1);
  return text.startsWith("(") && text.endsWith(")") && outline(inner) !== null ? inner.trim() : text;
}

function parseCondition(text: string): Condition {
  const [left = "", operator = "", right = "", ...rest] = splitComparison(text);
  return OPERATORS.includes(operator) && rest.length === 0 && !mentions(text, "and|or|not")
    ? { left, operator, right }
    : { left: text, operator: "", right: "" };
}

function splitComparison(text: string): string[] {
  const pattern = /[<>=!~]+/g;
  const operators = outline(text)?.match(pattern) ?? [];
  return split(text, pattern).flatMap((part, index) => (index === 0 ? [part] : [operators[index - 1] ?? "", part]));
}

function parseWhere(text: string): Filter[] {
  const filter = (join: Filter["join"], parts: string[]): Filter => ({
    kind: "filter",
    join,
    conditions: parts.map((part) => parseCondition(unwrap(part))),
  });
  if (mentions(text, "or")) return [filter("OR", split(text, keyword("or")))];
  const parts = split(text, keyword("and"));
  const simple = parts.filter((part) => !mentions(unwrap(part), "or"));
  const alternatives = parts
    .filter((part) => !simple.includes(part))
    .map((part) => filter("OR", split(unwrap(part), keyword("or"))));
  return simple.length > 0 ? [filter("AND", simple), ...alternatives] : alternatives;
}

function parseOutput(text: string): Output {
  const [expression = "", alias = "", ...rest] = split(text, keyword("as"));
  return rest.length === 0 ? { expression, alias } : { expression: text, alias: "" };
}

/** The sources and steps of a statement, or null if the canvas cannot express it, as with FOREACH or comments. */
export function parseStatement(sql: string): { from: string[]; steps: Step[] } | null {
  const body = /^\s*select\s([^]*)$/i.exec(sql)?.[1];
  if (!body || sql.includes("--") || outline(body) === null) return null;
  const [selected = "", tail, ...moreFrom] = split(body, keyword("from"));
  const [sources = "", where, ...moreWhere] = split(tail ?? "", keyword("where"));
  const from = split(sources, /,/g).map((item) => /^"([^"]+)"$|^'([^']+)'$/.exec(item)?.slice(1).join(""));
  if (moreFrom.length + moreWhere.length > 0 || !from.every((item) => item !== undefined)) return null;
  const steps: Step[] = where ? parseWhere(where) : [];
  if (selected !== "*") steps.push({ kind: "transform", outputs: split(selected, /,/g).map(parseOutput) });
  // WHERE reads the aliases of SELECT.
  return { from, steps: shadowingStep(steps) < 0 ? steps : [...steps.slice(-1), ...steps.slice(0, -1)] };
}

export const conditionText = ({ left, operator, right }: Condition) =>
  operator ? `${left} ${operator} ${right}` : left;
export const outputText = ({ expression, alias }: Output) => (alias ? `${expression} AS ${alias}` : expression);

function joined(parts: string[], join: Filter["join"]): string {
  const needsBrackets = (part: string) => parts.length > 1 && join === "AND" && mentions(part, "or");
  return parts.map((part) => (needsBrackets(part) ? `(${part})` : part)).join(` ${join} `);
}

/** The fields that an expression may read, without their paths. Single quotes enclose text. */
const fieldsOf = (text: string) =>
  (text.replace(/'[^']*'/g, "").match(/[\p{L}\d_.$]+/gu) ?? []).map((path) => path.split(".")[0]);

/** The index of the first transform that replaces a field which an earlier filter reads, or -1. */
export function shadowingStep(steps: Step[]): number {
  const read = new Set<string | undefined>();
  return steps.findIndex((step) => {
    if (step.kind === "filter") for (const name of step.conditions.map(conditionText).flatMap(fieldsOf)) read.add(name);
    return (
      step.kind === "transform" &&
      step.outputs.some(({ expression, alias }) => alias && alias !== expression && read.has(fieldsOf(alias)[0]))
    );
  });
}

/** Transforms add their outputs to SELECT, and a message must pass every filter. */
export function writeStatement(from: string[], steps: Step[]): string {
  const outputs = steps.flatMap((step) => (step.kind === "transform" ? step.outputs.map(outputText) : []));
  const filters = steps.flatMap((step) =>
    step.kind === "filter" ? joined(step.conditions.map(conditionText), step.join) : [],
  );
  const quoted = from.map((item) => (item.includes('"') ? `'${item}'` : `"${item}"`));
  // The WHERE of SELECT would read the replaced field. That of FOREACH reads the input, and DO then runs once.
  const verb = shadowingStep(steps) < 0 ? "SELECT" : "FOREACH [1] DO";
  const lines = [`${verb} ${outputs.join(", ") || "*"}`, `FROM ${quoted.join(", ")}`];
  if (filters.length > 0) lines.push(`WHERE ${joined(filters, "AND")}`);
  return lines.join("\n");
}
