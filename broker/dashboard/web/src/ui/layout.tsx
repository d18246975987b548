/** The parts that pages are made of. */
import { ActionIcon } from "@mantine/core";
import { useClipboard } from "@mantine/hooks";
import { Check, CircleHelp, Copy } from "lucide-react";
import { useEffect, type ReactNode } from "react";
import { Link, useLocation } from "react-router";
import { failedNodes } from "../api/failedNodes";
import { useDownNodes } from "../api/queries";
import { HELP, manualLink } from "../app/help";
import { t } from "../locale/translate";
import { DemoBanner } from "./DemoBanner";
import { NONE } from "./format";

function FailedNodes() {
  const reasons = new Map([...failedNodes.useValue().values()].flat().map(({ node, reason }) => [node, reason]));
  useEffect(() => () => failedNodes.set(new Map()), []);
  const down = useDownNodes();
  const warnings = [
    ...down.map((node) => t("Node {node} is unreachable. Its clients, messages and counters are not shown.", { node })),
    ...[...reasons]
      .filter(([node]) => !down.includes(node))
      .map(([node, reason]) => t("{node} is left out of this result: {reason}", { node, reason })),
  ];
  return warnings.map((warning) => (
    <Banner key={warning} tone="warn">
      {warning}
    </Banner>
  ));
}

export function Page(props: { title: string; about?: ReactNode; actions?: ReactNode; children: ReactNode }) {
  const help = HELP[useLocation().pathname];
  return (
    <div className="page">
      <title>{`${props.title} · Skein`}</title>
      <header>
        <div>
          <div className="row">
            <h1>{props.title}</h1>
            {help && (
              <Link className="help" to={manualLink(`guide/${help}`)}>
                <CircleHelp />
                {t("Help")}
              </Link>
            )}
          </div>
          {props.about && <div className="muted">{props.about}</div>}
        </div>
        {props.actions}
      </header>
      <DemoBanner />
      <FailedNodes />
      {props.children}
    </div>
  );
}

/** `flush` leaves out the padding, for a table. */
export function Card(props: { title?: string; actions?: ReactNode; flush?: boolean; children: ReactNode }) {
  return (
    <section className="card">
      {props.title && (
        <header>
          <h2>{props.title}</h2>
          {props.actions}
        </header>
      )}
      {props.flush ? props.children : <div className="body stack">{props.children}</div>}
    </section>
  );
}

export function Figures({ items }: { items: [label: string, value: ReactNode, note?: string][] }) {
  return (
    <dl className="card figures">
      {items.map(([label, value, note]) => (
        <div key={label}>
          <dt className="clip">{label}</dt>
          <dd>
            {value}
            {note && <small className="clip">{note}</small>}
          </dd>
        </div>
      ))}
    </dl>
  );
}

export function Facts({ items }: { items: [label: string, value: ReactNode][] }) {
  return (
    <dl className="facts">
      {items.flatMap(([label, value]) => [
        <dt key={`t${label}`}>{label}</dt>,
        <dd key={`d${label}`}>{value ?? NONE}</dd>,
      ])}
    </dl>
  );
}

export type Tone = "good" | "warn" | "bad" | "muted";

export const Status = ({ tone, children }: { tone: Tone; children: ReactNode }) => (
  <span className={`status ${tone}`}>{children}</span>
);

/** The look of a state. One that could not be read is unknown, never healthy. */
export function healthOf(status?: string): [Tone, string] {
  const known: Record<string, [Tone, string]> = {
    connected: ["good", t("Connected")],
    running: ["good", t("Running")],
    connecting: ["warn", t("Connecting")],
    waiting: ["warn", t("Waiting")],
    disconnected: ["bad", t("Disconnected")],
    failing: ["bad", t("Failing")],
    degraded: ["warn", t("Has failures")],
    inconsistent: ["warn", t("Differs between nodes")],
    not_ready: ["bad", t("Not ready")],
    unreachable: ["bad", t("Unreachable")],
    checking: ["muted", t("Checking")],
    disabled: ["muted", t("Disabled")],
    stopped: ["muted", t("Stopped")],
    unloaded: ["muted", t("Not configured")],
  };
  return known[status ?? ""] ?? ["muted", status ?? t("Unknown")];
}

export function Health({ status, reason }: { status?: string; reason?: string }) {
  const [tone, label] = healthOf(status);
  return (
    <>
      <Status tone={tone}>{label}</Status>
      {reason && <div className="muted">{reason}</div>}
    </>
  );
}

export const Mono = ({ children }: { children?: string | null }) => (
  <span className="mono" title={children ?? undefined}>
    {children ?? NONE}
  </span>
);

export const Tags = ({ items }: { items: string[] }) =>
  items.map((item, index) => (
    <span key={index} className="tag">
      {item}
    </span>
  ));

export const Banner = ({ tone, children }: { tone: Tone; children: ReactNode }) => (
  <div role={tone === "bad" ? "alert" : "status"} className={`banner ${tone}`}>
    {children}
  </div>
);

/** The broker's own English message, below its translation. */
export const Details = ({ children }: { children: ReactNode }) => (
  <details className="muted">
    <summary>{t("Details")}</summary>
    {children}
  </details>
);

export function CodeBlock({ children }: { children: string }) {
  const clipboard = useClipboard();
  return (
    <div className="code">
      <pre tabIndex={0}>{children}</pre>
      {/* Browsers offer the clipboard only over HTTPS and on localhost. */}
      {isSecureContext && (
        <ActionIcon variant="subtle" color="gray" aria-label={t("Copy")} onClick={() => clipboard.copy(children)}>
          {clipboard.copied ? <Check /> : <Copy />}
        </ActionIcon>
      )}
    </div>
  );
}

export const Explained = ({ text: [title, advice] }: { text: [string, string] }) => (
  <>
    <b>{title}</b>
    <div className="muted">{advice}</div>
  </>
);
