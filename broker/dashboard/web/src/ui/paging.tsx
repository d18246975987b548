import { Button } from "@mantine/core";
import { useState } from "react";
import { t } from "../locale/translate";

export const PAGE_SIZE = 50;

interface Meta {
  hasnext: boolean;
  cursor?: string | null;
}

/** Cursor pagination, whose cost does not grow with the list. It starts again when `filters` change. */
export function usePaging(filters: unknown = null) {
  const key = JSON.stringify(filters);
  const [state, setState] = useState({ key, cursors: [] as (string | undefined)[] });
  const cursors = state.key === key ? state.cursors : [];
  const page = cursors.length + 1;
  return {
    byCursor: { limit: PAGE_SIZE, cursor: cursors.at(-1) },
    byNumber: { limit: PAGE_SIZE, page },
    pager: ({ data, isPlaceholderData }: { data?: { meta: Meta }; isPlaceholderData: boolean }) =>
      (page > 1 || data?.meta.hasnext) && (
        <div className="pager row">
          <span className="grow muted">{t("Page {page}", { page })}</span>
          <Button
            variant="default"
            size="xs"
            disabled={page === 1}
            onClick={() => setState({ key, cursors: cursors.slice(0, -1) })}
          >
            {t("Previous")}
          </Button>
          <Button
            variant="default"
            size="xs"
            disabled={!data?.meta.hasnext || isPlaceholderData}
            onClick={() => setState({ key, cursors: [...cursors, data?.meta.cursor ?? undefined] })}
          >
            {t("Next")}
          </Button>
        </div>
      ),
  };
}
