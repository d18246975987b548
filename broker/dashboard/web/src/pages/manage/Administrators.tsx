import { KeyRound } from "lucide-react";
import { readForUpdate, send, staleError, url } from "../../api/client";
import { useDocument } from "../../api/queries";
import { isSsoUser, session } from "../../api/session";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { keyword, keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Delete, Edit, IconCommand } from "../../ui/controls";
import { Card, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";
import { changePassword } from "./password";

interface User {
  username: string;
  role: string;
  description: string;
}

const fields = (): Field[] => [
  { name: "role", label: t("Role"), options: keywords("viewer", "administrator") },
  { name: "description", label: t("Description") },
];

const add = () =>
  openForm(t("Add user"), {
    single: true,
    submit: (body) => send("POST", "/users", body),
    fields: [
      { name: "username", label: t("Username"), required: true },
      { name: "password", label: t("Password"), kind: "password", required: true, help: t("At least 8 characters.") },
      ...fields(),
    ],
  });

async function edit({ username }: User) {
  const { current, save } = await readForUpdate<User[]>("/users");
  const select = (all: User[]) => {
    const user = all.find((it) => it.username === username);
    return user && { role: user.role, description: user.description };
  };
  const initial = select(current);
  if (!initial) throw staleError();
  openForm(username, {
    single: true,
    fields: fields(),
    initial,
    select,
    submit: (body) => save({ description: "", ...body }, url`/users/${username}`),
  });
}

export function Administrators() {
  return (
    <Page
      title={t("Administrators")}
      about={t("Who may log in to this dashboard. A viewer cannot change anything.")}
      actions={<Add label={t("Add user")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useDocument<User[]>("/users")}
          empty={t("No users.")}
          columns={[
            [t("Username"), (row) => row.username],
            [t("Role"), (row) => <Tags items={[keyword(row.role)]} />],
            [t("Description"), (row) => row.description, "wrap"],
          ]}
          controls={(row) => (
            <>
              {row.username !== session.get()?.username && (
                <Delete name={row.username} run={() => send("DELETE", url`/users/${row.username}`)} />
              )}
              {!isSsoUser(row.username) && (
                <>
                  <IconCommand
                    label={t("Change password")}
                    icon={<KeyRound />}
                    onClick={() => changePassword(row.username)}
                  />
                  <Edit onClick={() => perform(() => edit(row))} />
                </>
              )}
            </>
          )}
        />
      </Card>
    </Page>
  );
}
