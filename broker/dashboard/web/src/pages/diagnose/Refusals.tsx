import { Link } from "react-router";
import { SLOW, useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Filter, useFilters } from "../../ui/filters";
import { Card, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { RefusalTable } from "../clients/RefusalTable";

export function Refusals() {
  const refusals = useGet("/refusals", { query: useFilters("client") }, { keep: true, every: SLOW });
  return (
    <Page
      title={t("Refused connections")}
      about={t("Recent failed handshakes and refused CONNECT packets.")}
      actions={
        <>
          <Link to="/counters?search=connection.refused">{t("Totals by cause")}</Link>
          <Filter name="client" label={t("Client ID or address")} />
        </>
      }
    >
      <Card flush>
        <Loaded query={refusals}>{({ data }) => <RefusalTable rows={data} />}</Loaded>
      </Card>
    </Page>
  );
}
