import { Switch } from "@mantine/core";
import { Download, KeyRound, Trash2, Upload } from "lucide-react";
import { api, readForUpdate, readPages, saveFile, url, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, Edit, IconCommand } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { Card, Page } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { importUsers } from "./importUsers";
import { generateSecrets } from "./secrets";

const ONE = "/authentication/{id}/users/{user_id}";

async function deleteUser(id: string, user_id: string) {
  let disconnect = false;
  await approve(
    t("Delete"),
    <>
      {t("Delete {name}? This cannot be undone.", { name: user_id })}
      <Switch
        label={t("Also end the sessions of its clients")}
        description={t("They are disconnected in any case. This also discards their queued messages.")}
        onChange={(event) => (disconnect = event.target.checked)}
      />
    </>,
  );
  await api.DELETE(ONE, { params: { path: { id, user_id }, query: { disconnect } } });
}

async function exportUsers(id: string) {
  const { rows } = await readPages(url`/authentication/${id}/export_users`, Infinity);
  saveFile("users.json", new Blob([JSON.stringify(rows, null, 1)]));
}

export function Users() {
  const [id] = useParam("id", "password_based:built_in_database");
  const filters = useFilters("like_user_id", "is_superuser");
  const { byCursor, pager } = usePaging(filters);
  const users = useGet(
    "/authentication/{id}/users",
    { path: { id }, query: { ...(filters as object), ...byCursor } },
    { keep: true },
  );
  const params = { path: { id } };
  const fields = (isNew: boolean): Field[] => [
    { name: "user_id", label: t("Username"), required: true, fixed: !isNew },
    { name: "password", label: t("Password"), kind: "password", required: isNew },
    {
      name: "is_superuser",
      label: t("Superuser"),
      kind: "switch",
      help: t("A superuser is not subject to ACL rules."),
    },
  ];
  const add = () =>
    openForm<Schemas["NewUser"]>(t("Add user"), {
      single: true,
      fields: fields(true),
      submit: (body) => api.POST("/authentication/{id}/users", { params, body }),
    });
  async function edit(user: Schemas["UserView"]) {
    const { current, save } = await readForUpdate(url`/authentication/${id}/users/${user.user_id}`);
    openForm<Schemas["ChangedUser"]>(user.user_id, {
      single: true,
      fields: fields(false),
      initial: current,
      submit: ({ password, is_superuser }) => save({ password, is_superuser }),
    });
  }
  return (
    <Page
      title={t("Users")}
      about={id}
      actions={
        <>
          <Command label={t("Import")} icon={<Upload />} onClick={() => importUsers(id)} />
          <Command label={t("Export")} icon={<Download />} onClick={() => perform(() => exportUsers(id))} />
          <Command label={t("Generate secrets")} icon={<KeyRound />} onClick={() => generateSecrets(id)} />
          <Add label={t("Add user")} onClick={add} />
        </>
      }
    >
      <div className="filters">
        <Filter name="like_user_id" label={t("Search")} />
        <Filter
          name="is_superuser"
          label={t("All users")}
          options={[
            { value: "true", label: t("Superusers") },
            { value: "false", label: t("Other users") },
          ]}
        />
      </div>
      <Card flush>
        <QueryTable
          query={users}
          empty={Object.keys(filters).length > 0 ? t("Nothing matches.") : t("No users.")}
          columns={[
            [t("Username"), (row) => row.user_id],
            [t("Superuser"), (row) => (row.is_superuser ? t("Yes") : t("No"))],
          ]}
          controls={(row) => (
            <>
              <Edit onClick={() => perform(() => edit(row))} />
              <IconCommand
                label={t("Delete")}
                icon={<Trash2 />}
                onClick={() => perform(() => deleteUser(id, row.user_id), t("Done"))}
              />
            </>
          )}
        />
        {pager(users)}
      </Card>
    </Page>
  );
}
