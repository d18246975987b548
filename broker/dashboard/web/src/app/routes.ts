/** Addresses and the menu. The broker itself answers `/status`, `/metrics`, `/cluster` and `/api-docs`. */
import { BookOpen, Gauge, MonitorSmartphone, Settings2, ShieldCheck, Stethoscope, Workflow } from "lucide-react";
import { lazy, type ComponentType } from "react";
import { loadBrokerTexts } from "../locale/translate";
import { canWrite, isOperator } from "../api/session";
import { t } from "../locale/translate";

type Pages = Record<string, ComponentType>;

/** A section's pages are one chunk, loaded when the first is opened. */
function section<M extends Pages>(load: () => Promise<M>, pages: Record<string, keyof M>): Pages {
  return Object.fromEntries(
    Object.entries(pages).map(([path, name]) => [
      path,
      lazy<ComponentType>(async () => ({ default: (await load())[name] as ComponentType })),
    ]),
  );
}

export const routes: Pages = {
  ...section(() => import("../pages/overview"), {
    "/": "Overview",
    "/nodes": "Nodes",
    "/alarms": "Alarms",
    "/counters": "Counters",
  }),
  ...section(() => import("../pages/clients"), {
    "/clients": "Clients",
    "/clients/detail": "ClientDetail",
    "/devices": "Devices",
    "/devices/detail": "DeviceDetail",
    "/subscriptions": "Subscriptions",
    "/retained": "Retained",
    "/delayed": "Delayed",
    "/streams": "Streams",
  }),
  ...section(() => import("../pages/access").finally(loadBrokerTexts), {
    "/authentication": "Authenticators",
    "/authentication/users": "Users",
    "/authorization": "Authorization",
    "/acl": "AclRules",
    "/bans": "Bans",
    "/tenants": "Tenants",
  }),
  ...section(() => import("../pages/integration"), {
    "/flows": "Flows",
    "/flows/designer": "Designer",
    "/rules": "Rules",
    "/rules/editor": "RuleEditor",
    "/connectors": "Connectors",
    "/actions": "Actions",
    "/actions/detail": "ActionDetail",
    "/sources": "Sources",
    "/schemas": "Schemas",
  }),
  ...section(() => import("../pages/diagnose"), {
    "/packets": "Packets",
    "/live-topics": "LiveTopics",
    "/drops": "Drops",
    "/refusals": "Refusals",
    "/traces": "Traces",
    "/slow-subscriptions": "SlowSubscriptions",
    "/topic-metrics": "TopicMetrics",
    "/mqtt-client": "MqttClient",
  }),
  ...section(() => import("../pages/manage").finally(loadBrokerTexts), {
    "/listeners": "Listeners",
    "/gateways": "Gateways",
    "/certificates": "Certificates",
    "/plugins": "Plugins",
    "/settings": "Settings",
    "/history": "ConfigHistory",
    "/monitoring": "Monitoring",
    "/backups": "Backups",
    "/administrators": "Administrators",
    "/api-keys": "ApiKeys",
    "/audit": "Audit",
    "/api-reference": "ApiReference",
  }),
  ...section(() => import("../pages/manual"), { "/manual": "Manual" }),
};

const tenantMenu = () => [
  {
    title: t("Clients"),
    Icon: MonitorSmartphone,
    pages: {
      "/clients": t("Sessions"),
      "/devices": t("Devices"),
      "/retained": t("Retained messages"),
      "/tenants": t("Usage"),
    },
  },
];

export const menu = () => (isOperator() ? operatorMenu() : tenantMenu());

const operatorMenu = () => [
  {
    title: t("Overview"),
    Icon: Gauge,
    pages: { "/": t("Traffic"), "/nodes": t("Nodes"), "/alarms": t("Alarms"), "/counters": t("Metrics") },
  },
  {
    title: t("Clients"),
    Icon: MonitorSmartphone,
    pages: {
      "/clients": t("Sessions"),
      "/devices": t("Devices"),
      "/subscriptions": t("Subscriptions"),
      "/retained": t("Retained messages"),
      "/delayed": t("Delayed messages"),
      "/streams": t("Streams and queues"),
    },
  },
  {
    title: t("Access"),
    Icon: ShieldCheck,
    pages: {
      "/authentication": t("Authentication"),
      "/authorization": t("Authorization"),
      "/acl": t("ACL rules"),
      "/bans": t("Bans"),
      "/tenants": t("Tenants"),
    },
  },
  {
    title: t("Integration"),
    Icon: Workflow,
    pages: {
      "/flows": t("Flows"),
      "/rules": t("Rules"),
      "/connectors": t("Connectors"),
      "/actions": t("Actions"),
      "/sources": t("Sources"),
      "/schemas": t("Schemas"),
    },
  },
  {
    title: t("Diagnose"),
    Icon: Stethoscope,
    pages: {
      "/packets": t("Live packets"),
      "/live-topics": t("Live topics"),
      "/drops": t("Dropped messages"),
      "/refusals": t("Refused connections"),
      "/traces": t("Traces"),
      "/slow-subscriptions": t("Slow subscriptions"),
      "/topic-metrics": t("Topic metrics"),
      "/mqtt-client": t("MQTT client"),
    },
  },
  {
    title: t("Manage"),
    Icon: Settings2,
    pages: {
      "/listeners": t("Listeners"),
      "/gateways": t("Gateways"),
      "/certificates": t("Certificates"),
      "/plugins": t("Plugins"),
      "/settings": t("Settings"),
      "/history": t("Configuration history"),
      "/monitoring": t("Monitoring"),
      "/backups": t("Backups"),
      ...(canWrite() && { "/administrators": t("Administrators"), "/api-keys": t("API keys") }),
      "/audit": t("Audit log"),
      "/api-reference": t("API reference"),
    },
  },
  { title: t("Manual"), Icon: BookOpen, pages: { "/manual": t("Contents") } },
];
