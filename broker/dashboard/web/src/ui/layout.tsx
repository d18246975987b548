/** The parts that pages are made of. */
import { ActionIcon } from "@mantine/core";
import { useClipboard } from "@mantine/hooks";
import { Check, Copy } from "lucide-react";
import { useEffect, type ReactNode } from "react";
import { failedNodes } from "../api/failedNodes";
import { t } from "../locale/translate";
import { NONE } from "./format";

function FailedNodes() {
  const reasons = new Map([...failedNodes.useValue().values()].flat().map(({ node, reason }) => [node, reason]));
  useEffect(() => () => failedNodes.set(new Map()), []);
  return [...reasons].map(([node, reason]) => (
    <Banner key={node} tone="warn">
      {t("{node} is left out of this result: {reason}", { node, reason })}
    </Banner>
  ));
}

export function Page(props: { title: string; about?: ReactNode; actions?: ReactNode; children: ReactNode }) {
  return (
    <div className="page">
      <title>{`${props.title} · Skein`}</title>
      <header>
        <div>
          <h1>{props.title}</h1>
          {props.about && <div className="muted">{props.about}</div>}
        </div>
        {props.actions}
      </header>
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

/** A state as the API names it. */
export function Health({ status }: { status?: string }) {
  const known: Record<string, [Tone, string]> = {
    connected: ["good", t("Connected")],
    running: ["good", t("Running")],
    connecting: ["warn", t("Connecting")],
    waiting: ["warn", t("Waiting")],
    disconnected: ["bad", t("Disconnected")],
    stopped: ["muted", t("Stopped")],
    unloaded: ["muted", t("Not configured")],
  };
  const [tone, label] = known[status ?? ""] ?? ["muted", status ?? NONE];
  return <Status tone={tone}>{label}</Status>;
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
