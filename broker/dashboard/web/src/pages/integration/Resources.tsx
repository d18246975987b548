/** The lists of connectors, actions and sources. */
import { Link } from "react-router";
import { send, url } from "../../api/client";
import { actionPage, actionState, connectionState, connectorState } from "../../api/health";
import { useDocument } from "../../api/queries";
import { idOf, useCounts, useResources, type Resource } from "../../api/rules";
import { addLabel, addResource, editResource, type Kind, type Role } from "../../forms/resources";
import { t } from "../../locale/translate";
import { Add, Delete, Edit, Toggle } from "../../ui/controls";
import { count } from "../../ui/format";
import { Card, Health, Page, Tags } from "../../ui/layout";
import { approve, perform } from "../../ui/overlays";
import { QueryTable, type Column } from "../../ui/Table";

interface Props {
  role: Role;
  title: string;
  about: string;
  counters?: Record<string, string>;
}

/** The counters that lead to their reasons. */
const LOSSES = ["failed", "dropped", "dead_letters"];

function Resources({ role, title, about, counters }: Props) {
  const list = useResources(`${role}s`);
  const counts = useCounts(`${role}s`, (counters && list.data?.map(idOf)) ?? []);
  const kinds = useDocument<Kind[]>("/connector_schemas").data;
  const actions = useResources("actions").data;
  const isAction = role === "action";
  const pathOf = (row: Resource) => url`/${role}s/${idOf(row)}`;
  const stateOf = (row: Resource) =>
    isAction
      ? actionState(row, counts?.get(idOf(row)))
      : role === "connector"
        ? connectorState(row, actions)
        : connectionState(row);
  const users = (row: Resource) =>
    [row.actions, row.sources, row.rules].flatMap((names) => (Array.isArray(names) ? names.map(String) : []));
  async function setEnabled(row: Resource, on: boolean) {
    if (isAction && !on)
      await approve(
        t("Disable"),
        t("Disable {name}? What rules send to it is discarded until you enable it again.", { name: row.name }),
      );
    await send("PUT", `${pathOf(row)}/enable/${on}`);
  }
  function counter(row: Resource, name: string) {
    const value = counts?.get(idOf(row))?.total[name];
    return value && LOSSES.includes(name) ? (
      <Link className="bad" to={actionPage(idOf(row))}>
        {count(value)}
      </Link>
    ) : (
      count(value)
    );
  }
  return (
    <Page
      title={title}
      about={about}
      actions={<Add label={addLabel(role)} onClick={() => perform(() => addResource(role))} />}
    >
      <Card flush>
        <QueryTable
          query={list}
          empty={t("Nothing is set up yet.")}
          columns={[
            [t("Name"), (row) => <b>{isAction ? <Link to={actionPage(idOf(row))}>{row.name}</Link> : row.name}</b>],
            [t("Type"), (row) => kinds?.find(({ type }) => type === row.type)?.title ?? row.type],
            [t("Status"), (row) => <Health {...stateOf(row)} />, "wrap"],
            [
              t("Used by"),
              (row) => (
                <div className="tags">
                  <Tags items={users(row)} />
                </div>
              ),
            ],
            ...Object.entries(counters ?? {}).map(([name, label]): Column<Resource> => [
              label,
              (row) => counter(row, name),
              "number",
            ]),
            [
              t("Enabled"),
              (row) => <Toggle name={row.name} on={row.enable !== false} set={(on) => setEnabled(row, on)} />,
            ],
          ]}
          controls={(row) => (
            <>
              <Edit onClick={() => perform(() => editResource(role, row))} />
              <Delete
                name={row.name}
                effect={isAction ? t("Its queued messages and dead letters are deleted too.") : ""}
                run={() => send("DELETE", pathOf(row))}
              />
            </>
          )}
        />
      </Card>
    </Page>
  );
}

export const Connectors = () => (
  <Resources
    role="connector"
    title={t("Connectors")}
    about={t("Connections to other systems, shared by actions and sources.")}
  />
);

export const Actions = () => (
  <Resources
    role="action"
    title={t("Actions")}
    about={t("An action sends the output of rules through a connector.")}
    counters={{
      success: t("Sent"),
      queuing: t("Queued"),
      failed: t("Failed"),
      dropped: t("Dropped"),
      dead_letters: t("Dead letters"),
    }}
  />
);

export const Sources = () => (
  <Resources
    role="source"
    title={t("Sources")}
    about={t("A source feeds rules with messages from another system.")}
    counters={{ received: t("Received") }}
  />
);
