import { Link } from "react-router";
import { api } from "../api/client";
import { SLOW, useGet } from "../api/queries";
import { brokerText, t } from "../locale/translate";
import { Command } from "./controls";
import { perform } from "./overlays";

/** Labels every page while the demo is installed. */
export function DemoBanner() {
  const demo = useGet("/demo", undefined, { every: SLOW }).data;
  if (!demo?.installed) return null;
  const tour = { "/live-topics": t("Live topics"), "/flows": t("Flows"), "/streams": t("Streams and queues") };
  return (
    <section className="banner demo row" aria-label={t("Demo")}>
      <div className="grow">
        <b>{t("Demo")}</b>
        {` · ${t("The traffic below demo/fleet/ is simulated.")}`}
        {Object.entries(tour).map(([path, name]) => (
          <Link key={path} to={path}>
            {name}
          </Link>
        ))}
        {demo.problem && <div className="warn">{brokerText(demo.problem)}</div>}
      </div>
      {(demo.clients === 0 || demo.problem) && (
        <Command label={t("Start again")} onClick={() => perform(() => api.POST("/demo"))} />
      )}
      <Command label={t("Remove the demo")} onClick={() => perform(() => api.DELETE("/demo"), t("Done"))} />
    </section>
  );
}
