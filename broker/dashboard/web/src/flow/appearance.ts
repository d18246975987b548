/** How steps look on the canvas. */
import {
  Braces,
  CodeXml,
  Database,
  Filter,
  Import,
  MessageSquare,
  Send,
  Terminal,
  Zap,
  type LucideIcon,
} from "lucide-react";
import { t } from "../locale/translate";
import { plain } from "../ui/format";
import type { Action, Step } from "./model";
import { conditionText, outputText } from "./sql";

export interface Look {
  Icon: LucideIcon;
  title: string;
  detail: string;
  role: "source" | "process" | "sink";
}

export const actionName = (action: Action) => (typeof action === "string" ? action : action.function);

export function lookOf(step: Step): Look {
  switch (step.kind) {
    case "source": {
      const detail = step.from.replace(/^\$(events|bridges)\//, "");
      if (step.from.startsWith("$events/")) return { Icon: Zap, title: t("Event"), detail, role: "source" };
      if (step.from.startsWith("$bridges/")) return { Icon: Import, title: t("Source"), detail, role: "source" };
      return { Icon: MessageSquare, title: t("Topic"), detail, role: "source" };
    }
    case "filter":
      return {
        Icon: Filter,
        title: t("Filter"),
        detail: step.conditions.map(conditionText).join(` ${step.join} `),
        role: "process",
      };
    case "transform":
      return { Icon: Braces, title: t("Transform"), detail: step.outputs.map(outputText).join(", "), role: "process" };
    case "sql":
      return { Icon: CodeXml, title: "SQL", detail: step.sql, role: "process" };
    case "sink":
      if (typeof step.action === "string")
        return { Icon: Database, title: t("Action"), detail: step.action, role: "sink" };
      if (step.action.function === "republish")
        return { Icon: Send, title: t("Republish"), detail: plain(step.action.args?.topic ?? ""), role: "sink" };
      return { Icon: Terminal, title: t("Console"), detail: t("the broker's log"), role: "sink" };
  }
}
