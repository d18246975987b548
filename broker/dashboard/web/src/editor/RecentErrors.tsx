import { url } from "../api/client";
import { SLOW, useDocument } from "../api/queries";
import { t } from "../locale/translate";
import { time } from "../ui/format";
import { Card } from "../ui/layout";
import { QueryTable } from "../ui/Table";
import { FailedInput } from "./FailedInput";

export function RecentErrors({ id }: { id: string }) {
  const errors = useDocument<{ at: number; error: string; input: string }[]>(url`/rules/${id}/errors`, { every: SLOW });
  return (
    <Card flush title={t("Recent errors")}>
      <QueryTable
        query={errors}
        empty={t("No errors in the rule itself. What a target rejects is shown with its action.")}
        columns={[
          [t("Time"), (row) => time(row.at)],
          [t("Reason"), (row) => row.error, "wrap"],
          [t("Input"), (row) => <FailedInput input={row.input} />, "wrap"],
        ]}
      />
    </Card>
  );
}
