import { Link } from "react-router";
import { SLOW, useGet } from "../api/queries";
import { t } from "../locale/translate";
import { Banner } from "../ui/layout";

/** What every page says: access control in the file that is not in force. */
export function Notices() {
  const overrides = useGet("/config/overrides", undefined, { every: SLOW }).data ?? [];
  const keys = overrides.flatMap(({ key, access_control }) => (access_control ? [key] : [])).join(", ");
  return (
    <>
      {keys && (
        <Banner tone="warn">
          <Link to="/settings">{t("Access control in the configuration file is overridden: {keys}", { keys })}</Link>
        </Banner>
      )}
    </>
  );
}
