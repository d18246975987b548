import { Link } from "react-router";
import { SLOW, useGet } from "../api/queries";
import { t } from "../locale/translate";
import { Banner } from "../ui/layout";

/** What every page says: a pending restore, and access control in the file that is not in force. */
export function Notices() {
  const restore = useGet("/data/files", { query: { limit: 1 } }, { every: SLOW }).data?.pending_restore;
  const overrides = useGet("/config/overrides", undefined, { every: SLOW }).data ?? [];
  const keys = overrides.flatMap(({ key, access_control }) => (access_control ? [key] : [])).join(", ");
  const name = restore?.filename ?? "";
  return (
    <>
      {restore && (
        <Banner tone="warn">
          <Link to="/backups">
            {restore.on_hold
              ? t("The restore of {name} is on hold, because it could discard newer data.", { name })
              : restore.discard_newer
                ? t("The next start restores {name}, even over newer data.", { name })
                : t("The next start restores {name}, unless newer data arrives first.", { name })}
          </Link>
        </Banner>
      )}
      {keys && (
        <Banner tone="warn">
          <Link to="/settings">{t("Access control in the configuration file is overridden: {keys}", { keys })}</Link>
        </Banner>
      )}
    </>
  );
}
