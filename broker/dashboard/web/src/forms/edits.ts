/** A user's input, and how it follows someone else's change. */
import type { ConflictError, Json } from "../api/client";
import { plain } from "../ui/format";
import { toInput, type Field } from "./fields";

/** The inputs that the user has touched, by field name, and the document that they apply to. */
export interface Edit {
  basis: Json;
  inputs: Json;
}

/** Picks a form's document from the resource that the form saves. */
export type Select = (resource: never) => object | undefined;

export const isEdited = (field: Field, { basis, inputs }: Edit) =>
  field.name in inputs && plain(inputs[field.name]) !== plain(toInput(field, basis));

/** The form's document after a conflict. Undefined if the conflict is about another resource. */
export function currentDocument({ basis, current }: ConflictError, known: object[], select?: Select) {
  if (select) return select(current as never) as Json | undefined;
  return known.some((it) => it === basis) ? (current as Json) : undefined;
}

/** Moves an edit to a newer document. A field that the user has set back to its old value follows the document. */
export function rebase(edit: Edit, fields: Field[], basis: Json): Edit {
  const unedited = fields.filter((field) => !isEdited(field, edit)).map(({ name }) => name);
  return {
    basis,
    inputs: Object.fromEntries(Object.entries(edit.inputs).filter(([name]) => !unedited.includes(name))),
  };
}

/** Where `before[index]` is in the list `now`. Undefined if it is gone, or cannot be told from an equal item. */
export function relocate<T>(before: T[], index: number, now: T[]): number | undefined {
  const item = JSON.stringify(before[index]);
  const positions = (list: T[]) => list.flatMap((it, at) => (JSON.stringify(it) === item ? [at] : []));
  const [old, found] = [positions(before), positions(now)];
  return old.length === found.length ? found[old.indexOf(index)] : undefined;
}
