import { Download } from "lucide-react";
import { download } from "../../api/client";
import { useDocument } from "../../api/queries";
import { BASE_PATH } from "../../base";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { Filter, useParam } from "../../ui/filters";
import { Card, Mono, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

interface Description {
  paths: Record<string, Record<string, { summary?: string }>>;
}

const operations = ({ paths }: Description) =>
  Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { summary }]) => ({ path, method, summary })),
  );

export function ApiReference() {
  const [search] = useParam("search");
  return (
    <Page
      title={t("API reference")}
      about={
        <p>
          {t("The dashboard uses only these endpoints, below /api/v5.")}{" "}
          <a href={`${BASE_PATH}/api-docs`}>{t("See every field")}</a>
        </p>
      }
      actions={
        <>
          <Filter name="search" label={t("Search")} />
          <Command
            forViewers
            label="openapi.json"
            icon={<Download />}
            onClick={() => perform(() => download("/openapi.json", "openapi.json"))}
          />
        </>
      }
    >
      <Card flush>
        <Loaded query={useDocument<Description>("/openapi.json")}>
          {(description) => (
            <Table
              rows={operations(description).filter(({ path }) => path.includes(search))}
              empty={t("Nothing matches.")}
              columns={[
                [t("Method"), (row) => <Tags items={[row.method.toUpperCase()]} />],
                [t("Path"), (row) => <Mono>{row.path}</Mono>, "wrap"],
                [t("Description"), (row) => row.summary, "wrap"],
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
