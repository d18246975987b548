/** What the canvas says below a node: the state of its action or source, or a mistake in it. */
import { connectionState, useActionStates, type State } from "../api/health";
import { idOf, useResources } from "../api/rules";
import { t } from "../locale/translate";
import { compact } from "../ui/format";
import { healthOf, type Tone } from "../ui/layout";
import type { Step } from "./model";
import { useUnquoted } from "./warnings";

export interface Note {
  tone: Tone;
  text: string;
  detail?: string;
  /** Nothing that reaches the node is delivered. */
  isBlocked?: boolean;
}

function noteOf({ status, reason, total = {} }: State): Note {
  const [tone, label] = healthOf(status);
  const { queuing, failed, dropped } = total;
  const parts = [
    label,
    queuing && t("{n} queued", { n: compact(queuing) }),
    failed && t("{n} failed", { n: compact(failed) }),
    dropped && t("{n} dropped", { n: compact(dropped) }),
  ];
  return {
    tone,
    text: parts.filter(Boolean).join(" · "),
    detail: reason,
    isBlocked: tone === "bad" || status === "disabled",
  };
}

export function useNotes(steps: Step[]): (step: Step) => Note | undefined {
  const actions = useActionStates(steps.flatMap((step) => (step.kind === "sink" ? [step.action] : [])));
  const sources = useResources("sources");
  const unquoted = useUnquoted(steps);
  return (step) => {
    if (step.kind === "sink" && typeof step.action === "string") {
      const state = actions.get(step.action);
      return state && noteOf(state);
    }
    if (step.kind === "source") {
      const source = sources.data?.find((source) => step.from === `$bridges/${idOf(source)}`);
      return source && noteOf(sources.error ? {} : connectionState(source));
    }
    const [name] = unquoted(step);
    return name ? { tone: "warn", text: t("{name} is not a column.", { name }) } : undefined;
  };
}
