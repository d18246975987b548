/** Asks before a link, Back, a reload or Escape discards what was edited. */
import { useEffect } from "react";
import { t } from "../locale/translate";

export type DraftScope = "page" | "dialog";

/** Each with the history entry of its page. */
const drafts = new Set<{ scope: DraftScope; address: string; state: unknown }>();

const address = () => location.pathname + location.search;

export const hasDraft = (scope?: DraftScope) => [...drafts].some((draft) => !scope || draft.scope === scope);

export const mayDiscard = (scope?: DraftScope) => !hasDraft(scope) || confirm(t("Discard the unsaved changes?"));

export function useUnsavedWarning(isChanged: boolean, scope: DraftScope = "page") {
  useEffect(() => {
    if (!isChanged) return;
    const draft = { scope, address: address(), state: history.state as unknown };
    drafts.add(draft);
    return () => void drafts.delete(draft);
  });
}

/** Must be called before the router starts, whose listener would otherwise leave the page first. */
export function guardDrafts() {
  addEventListener("beforeunload", (event) => hasDraft() && event.preventDefault());
  const guardLink = (event: MouseEvent) => {
    const isLink = event.target instanceof Element && event.target.closest("a[href^='/']");
    if (isLink && !event.ctrlKey && !event.metaKey && !mayDiscard()) event.preventDefault();
  };
  addEventListener("click", guardLink, { capture: true });
  addEventListener("popstate", (event) => {
    const draft = [...drafts].at(-1);
    if (!draft || draft.address === address() || mayDiscard()) return;
    event.stopImmediatePropagation();
    history.pushState(draft.state, "", draft.address);
  });
}
