import { Download, KeyRound, Upload } from "lucide-react";
import { api, readPages, saveFile, url, type Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Command, Delete, Edit } from "../../ui/controls";
import { Filter, useFilters, useParam } from "../../ui/filters";
import { count } from "../../ui/format";
import { Banner, Card, Page, Tags } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { usePaging } from "../../ui/paging";
import { QueryTable } from "../../ui/Table";
import { generateSecrets } from "./secrets";
import { userNames } from "./userFile";

const ONE = "/authentication/{id}/users/{user_id}";

function upload(text: string) {
  const form = new FormData();
  form.set("filename", new Blob([text]), text.trimStart().startsWith("[") ? "users.json" : "users.csv");
  return form;
}

const COMPARED_MAX = 100_000;
const NAMED_MAX = 20;

/** Shows whom an import adds and whom it replaces. */
async function approveImport(id: string, file: string) {
  const names = [...new Set(userNames(file))];
  const { rows, isComplete } = await readPages<Schemas["UserView"]>(url`/authentication/${id}/users`, COMPARED_MAX);
  const warning = (
    <Banner tone="warn">{t("An existing user gets the password and the superuser flag from the file.")}</Banner>
  );
  if (names.length === 0 || !isComplete)
    return approve(
      t("Import"),
      <>
        {t("It is not known which users this file replaces.")}
        {warning}
      </>,
    );
  const known = new Set(rows.map(({ user_id }) => user_id));
  const replaced = names.filter((name) => known.has(name));
  const added = names.filter((name) => !known.has(name));
  const list = (title: string, users: string[]) => (
    <div>
      <p>
        <b>{title}</b>
      </p>
      <Tags items={users.length > NAMED_MAX ? [...users.slice(0, NAMED_MAX), "…"] : users} />
    </div>
  );
  await approve(
    t("Import"),
    <>
      {list(t("New users: {n}", { n: count(added.length) }), added)}
      {list(t("Replaced users: {n}", { n: count(replaced.length) }), replaced)}
      {replaced.length > 0 && warning}
    </>,
  );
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
  const paramsOf = ({ user_id }: Schemas["UserView"]) => ({ path: { id, user_id } });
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
  const edit = (user: Schemas["UserView"]) =>
    openForm<Schemas["ChangedUser"]>(user.user_id, {
      single: true,
      fields: fields(false),
      initial: user,
      submit: ({ password, is_superuser }) =>
        api.PUT(ONE, { params: paramsOf(user), body: { password, is_superuser } }),
    });
  const importUsers = () =>
    openForm<{ file: string }>(t("Import"), {
      single: true,
      verb: t("Preview"),
      fields: [
        {
          name: "file",
          label: t("File"),
          kind: "file",
          required: true,
          help: t("JSON or CSV with user_id, and password or password_hash."),
        },
      ],
      submit: async ({ file }) => {
        await approveImport(id, file);
        await api.POST("/authentication/{id}/import_users", { params, body: [], bodySerializer: () => upload(file) });
      },
    });
  return (
    <Page
      title={t("Users")}
      about={id}
      actions={
        <>
          <Command label={t("Import")} icon={<Upload />} onClick={importUsers} />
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
              <Edit onClick={() => edit(row)} />
              <Delete name={row.user_id} run={() => api.DELETE(ONE, { params: paramsOf(row) })} />
            </>
          )}
        />
        {pager(users)}
      </Card>
    </Page>
  );
}
