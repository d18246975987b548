import { useWindowEvent } from "@mantine/hooks";
import { t } from "../locale/translate";

/** Asks before a link or a reload discards what was edited. */
export function useUnsavedWarning(isChanged: boolean) {
  useWindowEvent("beforeunload", (event) => isChanged && event.preventDefault());
  const guard = (event: MouseEvent) => {
    const isLink = event.target instanceof Element && event.target.closest("a[href^='/']");
    if (isChanged && isLink && !confirm(t("Discard the unsaved changes?"))) event.preventDefault();
  };
  useWindowEvent("click", guard, { capture: true });
}
