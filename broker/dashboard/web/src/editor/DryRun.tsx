/** Compares an edited statement with the saved one on live traffic. No action is run for the edited one. */
import { Button } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { send, url } from "../api/client";
import type { Rule } from "../api/rules";
import { t } from "../locale/translate";
import { count, plain } from "../ui/format";
import { Banner, Card, Mono } from "../ui/layout";
import { Table } from "../ui/Table";

const SECONDS = 5;

interface Result {
  outputs?: unknown[];
  error?: string;
}
interface Report {
  compared: number;
  different: number;
  differences: { input: Record<string, unknown>; current: Result; changed: Result }[];
}

const Outcome = ({ outputs = [], error }: Result) =>
  error ? <span className="bad">{error}</span> : <Mono>{outputs.map(plain).join(" ") || null}</Mono>;

export function DryRun({ rule: { id, sql } }: { rule: Rule }) {
  const { data, error, isPending, mutate } = useMutation({
    mutationFn: () => send<Report>("POST", url`/rules/${id}/dry_run`, { sql, seconds: SECONDS }),
  });
  return (
    <Card
      flush
      title={t("Dry run")}
      actions={
        <Button variant="light" size="xs" loading={isPending} onClick={() => mutate()}>
          {t("Compare")}
        </Button>
      }
    >
      <div className="body stack">
        <p className="muted">
          {t("Compares your edit with the saved rule on {n} seconds of live traffic.", { n: SECONDS })}
        </p>
        {error && <Banner tone="bad">{error.message}</Banner>}
        {data && (
          <Banner tone={data.different > 0 ? "warn" : "good"}>
            {t("{different} of {compared} inputs give a different result.", {
              different: count(data.different),
              compared: count(data.compared),
            })}
          </Banner>
        )}
      </div>
      {data && data.different > 0 && (
        <Table
          rows={data.differences}
          empty=""
          columns={[
            [t("Input"), ({ input }) => <Mono>{plain(input.payload ?? input)}</Mono>, "wrap"],
            [t("Saved rule"), (row) => <Outcome {...row.current} />, "wrap"],
            [t("Your edit"), (row) => <Outcome {...row.changed} />, "wrap"],
          ]}
        />
      )}
    </Card>
  );
}
