import { t } from "../../locale/translate";
import { CertificateList, useCertificates } from "../../ui/CertificateList";
import { Card, Mono, Page } from "../../ui/layout";
import { QueryTable } from "../../ui/Table";

export function Certificates() {
  const query = useCertificates();
  const unlisted = query.data ? query.data.count - query.data.data.length : 0;
  return (
    <Page
      title={t("Certificates")}
      about={t(
        "The certificates of this node's listeners, backends and connectors. Replace one in the form that uses it.",
      )}
    >
      <Card flush>
        <QueryTable
          query={query}
          empty={t("No certificate is configured.")}
          columns={[
            [t("Used by"), (row) => <Mono>{row.key}</Mono>, "wrap"],
            [t("Certificate"), ({ key, ...row }) => <CertificateList key={key} {...row} />, "wrap"],
            [t("Issuer"), (row) => row.certificates[0]?.issuer, "wrap"],
          ]}
        />
        {unlisted > 0 && <div className="pager muted">{t("and {n} more", { n: unlisted })}</div>}
      </Card>
    </Page>
  );
}
