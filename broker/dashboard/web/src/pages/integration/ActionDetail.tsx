/** One action: why its messages fail, and its dead-letter queue. */
import { send, url } from "../../api/client";
import { actionState, connectionState } from "../../api/health";
import { LIVE, useDocument } from "../../api/queries";
import { useCounts, type Resource } from "../../api/rules";
import { editResource } from "../../forms/resources";
import { t } from "../../locale/translate";
import { Command, confirm } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { bytes, count } from "../../ui/format";
import { Card, Facts, Figures, Health, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { DeadLetters } from "./DeadLetters";

export function ActionDetail() {
  const [id] = useParam("id");
  const query = useDocument<Resource>(url`/actions/${id}`, { every: LIVE });
  const counts = useCounts("actions", [id])?.get(id);
  const total = counts?.total ?? {};
  const { data } = query;
  const reset = () =>
    confirm(t("Reset"), t("Reset the counters of {name}?", { name: id }), () =>
      send("PUT", url`/actions/${id}/metrics/reset`),
    );
  return (
    <Page
      title={id}
      about={t("Action")}
      actions={
        data && (
          <>
            <Command label={t("Reset counters")} onClick={reset} />
            <Command label={t("Edit")} onClick={() => perform(() => editResource("action", data))} />
          </>
        )
      }
    >
      <Loaded query={query}>
        {(action) => (
          <>
            <Figures
              items={[
                [t("Sent"), count(total.success), `${count(counts?.rate.success)}/s`],
                [t("Queued"), count(total.queuing), bytes(total.queuing_bytes)],
                [t("Failed"), count(total.failed), `${count(counts?.rate.failed)}/s`],
                [t("Dropped"), count(total.dropped), `${count(counts?.rate.dropped)}/s`],
                [t("Dead letters"), count(total.dead_letters), bytes(total["dead_letters.bytes"])],
              ]}
            />
            <Card>
              <Facts
                items={[
                  [
                    t("Status"),
                    <Health status={actionState(action, counts).status} reason={connectionState(action).reason} />,
                  ],
                  [t("Last failure"), action.last_failure],
                  [t("Dropped at a full buffer"), count(total["dropped.queue_full"])],
                  [t("Dropped as expired"), count(total["dropped.expired"])],
                  [t("Taken by fallback actions"), count(total["fallback.success"])],
                  [t("Dropped dead letters"), count(total["dead_letters.dropped"])],
                ]}
              />
            </Card>
            <DeadLetters key={id} owner="actions" id={id} total={total.dead_letters} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
