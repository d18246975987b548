import { Eye } from "lucide-react";
import { readForUpdate, send, url } from "../../api/client";
import { useDocument } from "../../api/queries";
import type { Field, TextFile } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, Delete, Edit, IconCommand } from "../../ui/controls";
import { Card, CodeBlock, Mono, Page, Tags } from "../../ui/layout";
import { openDialog, perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

interface Schema {
  name: string;
  type: string;
  source: string;
  files?: TextFile[];
  description?: string;
}

const fields = (exists: boolean): Field[] => [
  { name: "name", label: t("Name"), required: true, fixed: exists },
  {
    name: "type",
    label: t("Type"),
    options: [
      { value: "protobuf", label: "Protobuf" },
      { value: "avro", label: "Avro" },
      { value: "json", label: "JSON Schema" },
    ],
  },
  { name: "source", label: t("Definition"), kind: "code", required: true },
  {
    name: "files",
    label: t("Imported files"),
    kind: "files",
    help: t("The files that a Protobuf or Avro schema imports or refers to, directly or not."),
  },
  { name: "description", label: t("Description"), wide: true },
];

const Sources = ({ of }: { of: Schema }) => (
  <div className="stack">
    <CodeBlock>{of.source}</CodeBlock>
    {of.files?.map(({ name, source }, index) => (
      <div key={index}>
        <Mono>{name}</Mono>
        <CodeBlock>{source}</CodeBlock>
      </div>
    ))}
  </div>
);

const pathOf = ({ name }: Schema) => url`/schema_registry/${name}`;
const add = () =>
  openForm(t("Add schema"), { fields: fields(false), submit: (body) => send("POST", "/schema_registry", body) });
async function edit(schema: Schema) {
  const { current, save } = await readForUpdate(pathOf(schema));
  openForm(schema.name, {
    fields: fields(true),
    initial: current,
    submit: (body) => save({ ...body, name: undefined }),
  });
}

export function Schemas() {
  return (
    <Page
      title={t("Schemas")}
      about={t("Payload formats that rules decode, encode and check by name.")}
      actions={<Add label={t("Add schema")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useDocument<Schema[]>("/schema_registry")}
          empty={t("Nothing is set up yet.")}
          columns={[
            [t("Name"), (row) => <b>{row.name}</b>],
            [t("Type"), (row) => <Tags items={[row.type]} />],
            [t("Description"), (row) => row.description, "wrap"],
          ]}
          controls={(row) => (
            <>
              <IconCommand
                forViewers
                label={t("View")}
                icon={<Eye />}
                onClick={() => openDialog(row.name, <Sources of={row} />)}
              />
              <Edit onClick={() => perform(() => edit(row))} />
              <Delete name={row.name} run={() => send("DELETE", pathOf(row))} />
            </>
          )}
        />
      </Card>
    </Page>
  );
}
