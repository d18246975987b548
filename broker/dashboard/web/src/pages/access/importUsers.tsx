/** Imports a file of users, or enrols them as devices. */
import { send, url, type Schemas } from "../../api/client";
import type { Field } from "../../forms/fields";
import { t } from "../../locale/translate";
import { count } from "../../ui/format";
import { reviewEnrolment } from "../clients/enrol";
import { Names, openImport, type PostFile } from "./importing";

const DATABASE = "password_based:built_in_database";

/** Users per request. With plain passwords, a batch takes about a second. */
const BATCH = 1000;
const PLAIN_BATCH = 25;

async function preview(id: string, post: PostFile, devices?: boolean) {
  const query = devices ? "?devices=true" : "";
  const path = url`/authentication/${id}/import_users`;
  const { replaced, warnings, assumed_hashes, ...read } = await post<Schemas["UserFile"]>(`${path}/preview`, {
    devices: String(devices ?? false),
  });
  if (devices) await reviewEnrolment();
  const users = [...new Map(read.users.map((user) => [user.user_id, user])).values()];
  const existing = new Set(replaced);
  const added = users.map(({ user_id }) => user_id).filter((name) => !existing.has(name));
  for (const hash of assumed_hashes) warnings.push(t("Hashes that name no algorithm are read as: {hash}", { hash }));
  if (replaced.length > 0)
    warnings.push(
      devices
        ? t("An existing user becomes a device, with the password from the file.")
        : t("An existing user gets the password and the superuser flag from the file."),
    );
  const size = users.some(({ password }) => password) ? PLAIN_BATCH : BATCH;
  return {
    summary: (
      <>
        <Names
          title={
            devices
              ? t("New devices: {n}", { n: count(added.length) })
              : t("New users: {n}", { n: count(added.length) })
          }
          names={added}
        />
        <Names title={t("Replaced users: {n}", { n: count(replaced.length) })} names={replaced} />
      </>
    ),
    warnings,
    batches: Array.from({ length: Math.ceil(users.length / size) }, (_, index) => {
      const batch = users.slice(index * size, (index + 1) * size);
      return { size: batch.length, send: () => send("POST", path + query, batch) };
    }),
  };
}

export function importUsers(id: string, asDevices = false) {
  const option: Field = {
    name: "devices",
    label: t("Enrol as devices"),
    kind: "switch",
    initial: asDevices,
    help: t("Each must then use its username as its client ID. The file must have plain passwords."),
  };
  openImport(
    t("JSON or CSV with user_id, and password or password_hash."),
    (post, { devices }) => preview(id, post, devices),
    id === DATABASE ? [option] : [],
  );
}

export const importDevices = () => importUsers(DATABASE, true);
