/** What rules and actions failed to process. A rule's error names its client; counters and dead letters do not. */
import { useQuery } from "@tanstack/react-query";
import { Link } from "react-router";
import { find, send, url, type Schemas } from "../../api/client";
import { actionPage } from "../../api/health";
import { SLOW } from "../../api/queries";
import { idOf, type Counts, type Resource, type Rule } from "../../api/rules";
import { FailedInput } from "../../editor/FailedInput";
import { t } from "../../locale/translate";
import { count, time } from "../../ui/format";
import { Banner, Card } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

/** The maximum number of rules, and of actions, to check. Each takes a request. */
const LIMIT = 100;

interface Failures {
  id: string;
  kind: string;
  page: string;
  failed: number;
  deadLetters?: number;
  reason?: string;
  errors?: Schemas["SqlRuleError"][];
}

const readCounters = async (path: string) =>
  (await find<{ metrics: Counts["total"] }>(`${path}/metrics`))?.metrics ?? {};
const sum = (counters: Counts["total"], ...names: string[]) =>
  names.reduce((total, name) => total + (counters[name] ?? 0), 0);

async function readRule({ id }: Rule): Promise<Failures> {
  const counters = await readCounters(url`/rules/${id}`);
  const failed = sum(counters, "failed.exception", "actions.failed", "actions.discarded");
  const errors = failed ? await find<Schemas["SqlRuleError"][]>(url`/rules/${id}/errors`) : [];
  return {
    id,
    kind: t("Rule"),
    page: url`/rules/editor?id=${id}`,
    failed,
    deadLetters: counters.dead_letters,
    errors,
    reason: errors?.[0]?.error,
  };
}

async function readAction(action: Resource): Promise<Failures> {
  const id = idOf(action);
  const counters = await readCounters(url`/actions/${id}`);
  return {
    id,
    kind: t("Action"),
    page: actionPage(id),
    failed: sum(counters, "failed", "dropped"),
    deadLetters: counters.dead_letters,
    reason: action.last_failure,
  };
}

async function readFailures() {
  const [{ data: rules }, actions] = await Promise.all([
    send<{ data: Rule[] }>("GET", `/rules?limit=${LIMIT + 1}`),
    send<Resource[]>("GET", "/actions"),
  ]);
  const all = await Promise.all([...rules.slice(0, LIMIT).map(readRule), ...actions.slice(0, LIMIT).map(readAction)]);
  return {
    rows: all.filter((row) => row.failed || row.deadLetters),
    isPartial: Math.max(rules.length, actions.length) > LIMIT,
  };
}

/** A long input is truncated, so it cannot be parsed. Its `clientid` precedes the payload and the properties. */
const isFrom = (clientid: string, input: string) =>
  /"clientid":("(?:[^"\\]|\\.)*")/.exec(input)?.[1] === JSON.stringify(clientid);

export function RuleFailures({ clientid }: { clientid: string }) {
  const query = useQuery({ queryKey: ["rule failures"], queryFn: readFailures, refetchInterval: SLOW });
  const own = (query.data?.rows ?? [])
    .flatMap(({ id, page, errors = [] }) => errors.map((error) => ({ ...error, id, page })))
    .filter(({ input }) => isFrom(clientid, input))
    .sort((a, b) => b.at - a.at);
  return (
    <>
      {own.length > 0 && (
        <Card flush title={t("Rule errors of this client")}>
          <Table
            stacked
            rows={own}
            empty={null}
            columns={[
              [t("Rule"), ({ id, page }) => <Link to={page}>{id}</Link>],
              [t("Time"), (row) => time(row.at)],
              [
                t("Reason"),
                (row) => (
                  <>
                    <span className="bad">{row.error}</span>
                    <FailedInput input={row.input} />
                  </>
                ),
                "wrap",
              ],
            ]}
          />
        </Card>
      )}
      <Card flush title={t("Rules and actions with failures")}>
        <Loaded query={query}>
          {({ rows, isPartial }) => (
            <>
              {(rows.length > 0 || isPartial) && (
                <div className="body stack">
                  {rows.length > 0 && (
                    <Banner tone="warn">
                      {t(
                        "These counts cover all clients, and may include this one. A rule keeps only its last ten errors, and the dead letters of an action do not record their client.",
                      )}
                    </Banner>
                  )}
                  {isPartial && (
                    <Banner tone="muted">{t("Only the first {n} rules and actions are checked.", { n: LIMIT })}</Banner>
                  )}
                </div>
              )}
              <Table
                stacked
                rows={rows}
                empty={t("No failures are recorded.")}
                columns={[
                  [t("Name"), ({ id, page }) => <Link to={page}>{id}</Link>],
                  [t("Type"), (row) => row.kind],
                  [t("Last failure"), (row) => row.reason, "wrap"],
                  [t("Failed"), (row) => count(row.failed), "number"],
                  [t("Dead letters"), (row) => count(row.deadLetters), "number"],
                ]}
              />
            </>
          )}
        </Loaded>
      </Card>
    </>
  );
}
