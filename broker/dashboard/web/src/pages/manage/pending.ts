/** Settings that were changed, but wait for a restart. */
import { useQuery } from "@tanstack/react-query";
import { send, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { canWrite } from "../../api/session";

/** How far the browser's clock may be ahead of the broker's. */
const CLOCK_SKEW_MS = 3_600_000;

type Value = Schemas["ConfigValue"];

/** Only the report of a change names them, so this is a dry run that sets a key to the value that it has. */
async function dryRun(values: Value[]) {
  const same = values.find(
    ({ key, origin }) => /^(slow_subs|statsd)\.enable$/.test(key) && origin.kind !== "environment",
  );
  const body = same && { [same.key]: same.value };
  const { message } = await send<Schemas["ConfigReport"]>("PUT", "/configs?dry_run=true", body);
  return /takes effect at the next start: ([^;]+)/.exec(message)?.[1]?.split(", ") ?? [];
}

/**
 * The audit log records a dry run. It is therefore made once per version of the configuration, and only if a change since the
 * start is not the origin of an effective value.
 */
export function usePendingKeys(values: Value[] = []) {
  const history = useGet("/config/history").data ?? [];
  const node = useGet("/nodes");
  const started = node.dataUpdatedAt - (node.data?.[0]?.uptime ?? 0);
  const isInDoubt = history.some(
    ({ at, keys }) =>
      Date.parse(at) > started - CLOCK_SKEW_MS &&
      values.some(
        ({ key, origin }) => keys.includes(key) && (origin.kind !== "change" || Date.parse(origin.at) < Date.parse(at)),
      ),
  );
  const enabled = canWrite() && node.isSuccess && isInDoubt;
  // The values are in the key because a restart changes them, but not the version.
  return useQuery({
    queryKey: ["pending", history[0]?.version, values],
    queryFn: () => dryRun(values),
    staleTime: "static",
    enabled,
  });
}
