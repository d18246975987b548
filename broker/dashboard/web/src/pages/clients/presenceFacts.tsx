import type { ReactNode } from "react";
import type { Schemas } from "../../api/client";
import { describeDeparture } from "../../locale/causes";
import { t } from "../../locale/translate";
import { time } from "../../ui/format";
import { Explained } from "../../ui/layout";

/** A client's current or last connection, as items of `Facts`. */
export function presenceFacts(presence: Schemas["Presence"]) {
  const departure = describeDeparture(presence);
  const items: [string, ReactNode][] = [
    [t("Last seen"), presence.connected ? t("Now") : time(presence.last_seen_at)],
    [t("Disconnect reason"), departure && <Explained text={departure} />],
    [t("Last publish"), presence.last_publish_at && time(presence.last_publish_at)],
    [t("Connected at"), presence.connected_at && time(presence.connected_at)],
    [t("IP address"), presence.ip_address],
    [t("Node"), presence.node],
  ];
  return items.filter(([, value]) => value);
}
