/** The default threshold of the broker's alarm. */
import type { Schemas } from "../api/client";
import { useGet } from "../api/queries";
import { t } from "../locale/translate";
import { time } from "./format";

const WARNING_MS = 14 * 86_400_000;

export const useCertificates = () => useGet("/config/certificates");

interface Props {
  certificates?: Schemas["CertificateInfo"][];
  count?: number;
  error?: string | null;
}

/** A CA bundle may have hundreds. */
const SHOWN_MAX = 3;

function Validity({ subject, not_before, not_after }: Schemas["CertificateInfo"]) {
  const left = Date.parse(not_after) - Date.now();
  const facts = { subject, date: time(not_after).slice(0, 10) };
  if (left < 0) return <div className="bad">{t("{subject}, expired on {date}", facts)}</div>;
  if (Date.parse(not_before) > Date.now())
    return <div className="bad">{t("{subject}, not valid before {date}", { subject, date: time(not_before) })}</div>;
  return <div className={left < WARNING_MS ? "warn" : undefined}>{t("{subject}, valid until {date}", facts)}</div>;
}

export const CertificateList = ({ certificates = [], count = certificates.length, error }: Props) => (
  <>
    {error && <div className="bad">{t("The certificate could not be read: {reason}", { reason: error })}</div>}
    {certificates.slice(0, SHOWN_MAX).map((certificate, index) => (
      <Validity key={index} {...certificate} />
    ))}
    {count > SHOWN_MAX && <div className="muted">{t("and {n} more", { n: count - SHOWN_MAX })}</div>}
  </>
);
