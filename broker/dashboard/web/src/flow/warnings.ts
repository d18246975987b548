import { useEvents } from "../api/rules";
import type { Step } from "./model";

const LITERAL = /^(true|false|null|undefined)$/i;

/** Finds the values of a filter that are bare words, but name no column: text that lacks its quotes. */
export function useUnquoted(steps: Step[]): (step: Step) => string[] {
  const columns = useEvents().flatMap(({ test_columns }) => Object.keys(test_columns));
  const aliases = steps.flatMap((step) => (step.kind === "transform" ? step.outputs.map(({ alias }) => alias) : []));
  const isUnquoted = (value: string) =>
    /^[\p{L}_][\p{L}\d_]*$/u.test(value) && !LITERAL.test(value) && ![...columns, ...aliases].includes(value);
  return (step) =>
    step.kind === "filter" && columns.length > 0
      ? step.conditions
          .filter(({ operator, right }) => operator && isUnquoted(right.trim()))
          .map(({ right }) => right.trim())
      : [];
}
