import { Link } from "react-router";
import { numbersIn } from "../../api/failedNodes";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Filter, useParam } from "../../ui/filters";
import { count } from "../../ui/format";
import { Card, Mono, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { Table } from "../../ui/Table";

function List({ title, path }: { title: string; path: "/metrics" | "/stats" }) {
  const [search] = useParam("search");
  return (
    <Card flush title={title}>
      <Loaded query={useGet(path, { query: { aggregate: true } }, { every: SLOW })}>
        {(figures) => (
          <Table
            rows={numbersIn(figures).filter(([name]) => name.includes(search))}
            empty={t("Nothing matches.")}
            columns={[
              [t("Name"), ([name]) => <Mono>{name}</Mono>, "wrap"],
              [
                t("Value"),
                ([name, value]) =>
                  value > 0 && /^(messages|delivery)\.dropped/.test(name) ? (
                    <Link to="/drops">{count(value)}</Link>
                  ) : (
                    count(value)
                  ),
                "number",
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function Counters() {
  return (
    <Page
      title={t("Metrics")}
      about={t("Counters since the start, and current values.")}
      actions={<Filter name="search" label={t("Search")} />}
    >
      <div className="columns top">
        <List title={t("Counters")} path="/metrics" />
        <List title={t("Gauges")} path="/stats" />
      </div>
    </Page>
  );
}
