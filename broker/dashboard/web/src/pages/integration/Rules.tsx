import { Workflow } from "lucide-react";
import { Link, useNavigate } from "react-router";
import { send, url } from "../../api/client";
import { useActionStates } from "../../api/health";
import { useRuleCounts, useRules, type Rule } from "../../api/rules";
import { ActionStatus } from "../../editor/ActionStatus";
import { actionName } from "../../flow/appearance";
import type { Action } from "../../flow/model";
import { flowIdOf } from "../../flow/storage";
import { t } from "../../locale/translate";
import { Add, Delete, IconCommand, Toggle } from "../../ui/controls";
import { Filter, useFilters } from "../../ui/filters";
import { count } from "../../ui/format";
import { Card, Mono, Page, Status, Tags } from "../../ui/layout";
import { PAGE_SIZE, usePaging } from "../../ui/paging";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

export function Rules() {
  const navigate = useNavigate();
  const rules = useRules();
  const { search = "" } = useFilters("search");
  const {
    byNumber: { page },
    pager,
  } = usePaging(search);
  const matching = rules.data?.data.filter(({ id, sql }) => id.includes(search) || sql.includes(search)) ?? [];
  const shown = matching.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE);
  const counts = useRuleCounts(shown.map(({ id }) => id));
  const total = (id: string, ...names: string[]) =>
    counts?.get(id) && names.reduce((sum, name) => sum + (counts.get(id)?.total[name] ?? 0), 0);
  const states = useActionStates(shown.flatMap(({ actions }) => actions));
  const action = (action: Action, index: number) =>
    typeof action === "string" ? (
      <ActionStatus key={index} id={action} state={{ status: states.get(action)?.status }} />
    ) : (
      <Tags key={index} items={[actionName(action)]} />
    );
  function failures({ id }: Rule) {
    const failed = total(id, "failed.exception", "actions.failed", "actions.discarded");
    return failed ? (
      <Link className="bad" to={url`/rules/editor?id=${id}`}>
        {count(failed)}
      </Link>
    ) : (
      count(failed)
    );
  }
  return (
    <Page
      title={t("Rules")}
      about={t("SQL that selects messages and events, and hands its output to actions.")}
      actions={
        <>
          <Filter name="search" label={t("Search")} />
          <Add label={t("Add rule")} onClick={() => navigate("/rules/editor")} />
        </>
      }
    >
      <Card flush>
        <Loaded query={rules}>
          {() => (
            <Table
              rows={shown}
              empty={search ? t("Nothing matches.") : t("No rules.")}
              columns={[
                [
                  t("Name"),
                  ({ id, warnings = [] }) => (
                    <>
                      <Link to={url`/rules/editor?id=${id}`}>{id}</Link>
                      {warnings.length > 0 && (
                        <div>
                          <Status tone="warn">{t("Undefined fields")}</Status>
                        </div>
                      )}
                    </>
                  ),
                ],
                [t("Input"), (row) => <Mono>{row.from.join(", ")}</Mono>, "wrap"],
                [t("Actions"), (row) => row.actions.map(action), "wrap"],
                [t("Matched"), ({ id }) => count(total(id, "matched")), "number"],
                [t("Passed"), ({ id }) => count(total(id, "passed")), "number"],
                [t("Failed"), failures, "number"],
                [
                  t("Enabled"),
                  (row) => (
                    <Toggle
                      name={row.id}
                      on={row.enable}
                      set={(enable) => send("PUT", url`/rules/${row.id}`, { enable })}
                    />
                  ),
                ],
              ]}
              controls={(row) => (
                <>
                  <IconCommand
                    forViewers
                    label={t("Open in the designer")}
                    icon={<Workflow />}
                    onClick={() => navigate(url`/flows/designer?id=${flowIdOf(row)}`)}
                  />
                  <Delete
                    name={row.id}
                    effect={t("Its queued messages and dead letters are deleted too.")}
                    run={() => send("DELETE", url`/rules/${row.id}`)}
                  />
                </>
              )}
            />
          )}
        </Loaded>
        {pager({ data: { meta: { hasnext: matching.length > page * PAGE_SIZE } }, isPlaceholderData: false })}
      </Card>
    </Page>
  );
}
