/** The rows of a topic tree. */
import { FileText } from "lucide-react";
import { useState, type ReactNode } from "react";
import { t } from "../locale/translate";

/** Rows that a level shows at first. */
export const LEVEL_ROWS = 100;

/** A small tree starts expanded. */
export const startsOpen = (topics: number, prefix: string) => topics <= 20 && prefix.split("/").length < 8;

/** Its children are mounted only while it is open. */
export function Branch(props: { name: string; note: ReactNode; startsOpen: boolean; children: ReactNode }) {
  const [isOpen, setOpen] = useState(props.startsOpen);
  return (
    <details
      open={isOpen}
      onToggle={(event) => {
        event.stopPropagation();
        setOpen(event.currentTarget.open);
      }}
    >
      <summary>
        {props.name}/ {props.note}
      </summary>
      <div>{isOpen && props.children}</div>
    </details>
  );
}

export interface Selection {
  selected: string;
  select: (topic: string) => void;
}

/** A label would hide `children` from a screen reader, so a row that has them is named by its text. */
export const Leaf = ({ topic, selected, select, children }: Selection & { topic: string; children?: ReactNode }) => (
  <button
    title={topic}
    aria-label={children ? undefined : topic}
    aria-current={topic === selected}
    onClick={() => select(topic)}
  >
    <FileText className="muted" />
    {topic.split("/").at(-1) || <i className="muted">{t("(empty)")}</i>}
    {children}
  </button>
);

export const More = ({ onClick }: { onClick: () => unknown }) => (
  <button className="muted" onClick={() => onClick()}>
    {t("Show more")}
  </button>
);
