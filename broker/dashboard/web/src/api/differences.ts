import { isObject, withValue } from "../forms/fields";
import { t } from "../locale/translate";
import { plain } from "../ui/format";

export interface Difference {
  key: string;
  before?: unknown;
  after?: unknown;
}

/** Narrows the change of a document, such as a rule, to the fields that differ. */
export function differences({ key, before, after }: Difference): Difference[] {
  if (!isObject(before) || !isObject(after))
    return JSON.stringify(before) === JSON.stringify(after) ? [] : [{ key, before, after }];
  return Object.keys({ ...before, ...after }).flatMap((name) =>
    differences({ key: `${key}.${name}`, before: before[name], after: after[name] }),
  );
}

/** The fields that change without an edit, or with every edit. */
const LIVE_FIELDS = [
  ["status", "status_reason", "node_status", "running_status", "last_failure", "error", "warnings", "hooks"],
  ["metrics", "node_metrics", "stats", "usage", "effective_limits", "sent", "queued", "dropped", "last_success_at"],
  ["last_modified_at", "metadata.flow.versions", "metadata.flow.route"],
].flat();

/** A resource, or each of a list, without those fields. A setting of the same name further down stays. */
export function editable(resource: unknown): unknown {
  if (Array.isArray(resource)) return resource.map(editable);
  return isObject(resource) ? LIVE_FIELDS.reduce((rest, name) => withValue(rest, name, undefined), resource) : resource;
}

const SHOWN_MAX = 5;
const VALUE_LENGTH_MAX = 200;

/** Turns lists of objects into objects, so that their items are compared by name. */
function keyed(value: unknown): unknown {
  if (isObject(value)) return Object.fromEntries(Object.entries(value).map(([name, it]) => [name, keyed(it)]));
  if (!Array.isArray(value) || !value.every(isObject)) return value;
  return Object.fromEntries(value.map((it, index) => [plain(it.id ?? it.key ?? it.name ?? index + 1), keyed(it)]));
}

function shown(value: unknown) {
  const text = value == null ? t("Not set") : plain(value) || '""';
  return text.length > VALUE_LENGTH_MAX ? `${text.slice(0, VALUE_LENGTH_MAX)}…` : text;
}

/** An item with an ID, such as a rule of a flow, is only named when it is added or removed. */
function describe({ key, before, after }: Difference) {
  const item = before ?? after;
  if (key && (before === undefined || after === undefined) && isObject(item) && "id" in item) {
    const name = key.slice(1);
    return before ? t("{name} was removed", { name }) : t("{name} was added", { name });
  }
  return `${key && `${key.slice(1)}: `}${shown(before)} → ${shown(after)}`;
}

/** What someone else has changed in a document, such as `qos: 0 → 1`. */
export function describeChange(before: unknown, after: unknown): string {
  const all = differences({ key: "", before: keyed(before), after: keyed(after) }).map(describe);
  return [...all.slice(0, SHOWN_MAX), ...(all.length > SHOWN_MAX ? ["…"] : [])].join("; ");
}
