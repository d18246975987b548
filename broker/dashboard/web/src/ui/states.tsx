/** Loading, empty and error states. */
import { Button, Loader } from "@mantine/core";
import { Inbox, TriangleAlert } from "lucide-react";
import type { ReactNode } from "react";
import { t } from "../locale/translate";

export interface Query<T> {
  data: T | undefined;
  error: Error | null;
  refetch: () => unknown;
}

export const Loading = () => (
  <div className="notice" role="status" aria-label={t("Loading")}>
    <Loader size="sm" />
  </div>
);

export const Empty = ({ children, icon = <Inbox /> }: { children: ReactNode; icon?: ReactNode }) => (
  <div className="notice">
    {icon}
    <p>{children}</p>
  </div>
);

export function Failure({ error, retry }: { error: Error; retry: () => unknown }) {
  return (
    <div className="notice" role="alert">
      <TriangleAlert />
      <p className="bad">{error.message}</p>
      <Button variant="default" size="xs" onClick={() => retry()}>
        {t("Retry")}
      </Button>
    </div>
  );
}

/** With `stale`, data stays on screen when a later request fails, which keeps a form's input. */
export function Loaded<T>({
  query,
  stale,
  children,
}: {
  query: Query<T>;
  stale?: boolean;
  children: (data: T) => ReactNode;
}) {
  if (query.error && !(stale && query.data !== undefined)) return <Failure error={query.error} retry={query.refetch} />;
  return query.data === undefined ? <Loading /> : children(query.data);
}
