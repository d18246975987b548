import { send, url } from "../../api/client";
import { session, setSession } from "../../api/session";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";

/** A new password ends all logins of that user. */
export function changePassword(username: string) {
  const isOwn = username === session.get()?.username;
  const fields: Field[] = [
    { name: "new_pwd", label: t("New password"), kind: "password", required: true, help: t("At least 8 characters.") },
  ];
  if (isOwn) fields.unshift({ name: "old_pwd", label: t("Current password"), kind: "password", required: true });
  openForm(t("Change password"), {
    single: true,
    intro: username,
    fields,
    submit: (body) => send("POST", url`/users/${username}/change_pwd`, body),
    after: () => isOwn && setSession(null),
  });
}
