/** Cached reads. Polling pauses while the tab is hidden. */
import { keepPreviousData, QueryClient, replaceEqualDeep, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { useState } from "react";
import { api, inheritTag, send } from "./client";
import type { paths } from "./schema";

/** Polling intervals in milliseconds. */
export const LIVE = 2000;
export const SLOW = 10_000;

export const queries = new QueryClient({
  defaultOptions: { queries: { retry: false, networkMode: "always", gcTime: 60_000 } },
});

export const refresh = () => queries.invalidateQueries();

type Body<P extends keyof paths> = paths[P] extends {
  get: { responses: { 200: { content: { "application/json": infer B } } } };
}
  ? B
  : never;
type GetPath = { [P in keyof paths]: [Body<P>] extends [never] ? never : P }[keyof paths];
type Params<P extends keyof paths> = paths[P] extends { get: { parameters: infer A } } ? A : never;

/** `keep` shows the previous result while the one for new parameters loads. */
interface Options {
  every?: number;
  enabled?: boolean;
  keep?: boolean;
}

const settings = ({ every, enabled, keep }: Options) => ({
  refetchInterval: every,
  enabled,
  placeholderData: keep ? keepPreviousData : undefined,
});

const get = api.GET as (path: string, init: object) => Promise<{ data?: unknown }>;

export function useGet<P extends GetPath>(path: P, params?: Params<P>, options: Options = {}) {
  return useQuery<Body<P>>({
    queryKey: [path, params],
    queryFn: async ({ signal }) => (await get(path, { params, signal })).data as Body<P>,
    ...settings(options),
  });
}

/** Reads what `send` writes. */
export function useDocument<T>(path: string, options: Options = {}) {
  return useQuery<T>({
    queryKey: [path],
    queryFn: () => send<T>("GET", path),
    structuralSharing: (former, read) => inheritTag(replaceEqualDeep(former, read), read),
    ...settings(options),
  });
}

/** A query without data forgets its error during each poll. This keeps it, so that the page does not flicker. */
export function useLastError({ error, isPending, isFetched }: UseQueryResult) {
  const [last, setLast] = useState(error);
  if (error && error !== last) setLast(error);
  return isPending && isFetched ? last : error;
}

/** The members of the cluster that this node cannot reach. */
export function useDownNodes() {
  const members = useGet("/cluster", undefined, { every: SLOW }).data?.members ?? [];
  return members.filter(({ state }) => state !== "up").map(({ name }) => name);
}
