import { FileText } from "lucide-react";
import { useState } from "react";
import { t } from "../../locale/translate";
import { count } from "../../ui/format";

/** Branches and leaves that a level shows at a time. */
const STEP = 100;
/** A tree with so few topics starts expanded. */
const EXPANDED_MAX = 20;

interface Props {
  topics: string[];
  depth?: number;
  isExpanded?: boolean;
  selected: string;
  select: (topic: string) => void;
}

/** Levels render when they are opened, so a deep topic costs nothing until then. */
function Branch({ level, ...props }: Props & { level: string }) {
  const [isOpen, setOpen] = useState(
    (props.isExpanded === true && (props.depth ?? 0) < 8) || props.topics.includes(props.selected),
  );
  return (
    <details
      open={isOpen}
      onToggle={(event) => {
        event.stopPropagation();
        setOpen(event.currentTarget.open);
      }}
    >
      <summary>
        {level}/ <span className="tag">{count(props.topics.length)}</span>
      </summary>
      <div>{isOpen && <TopicTree {...props} />}</div>
    </details>
  );
}

export function TopicTree({ topics, depth = 0, isExpanded = topics.length <= EXPANDED_MAX, selected, select }: Props) {
  const [shown, setShown] = useState(STEP);
  const leaves: string[] = [];
  const branches = new Map<string, string[]>();
  for (const topic of topics) {
    const levels = topic.split("/");
    const level = levels[depth] ?? "";
    if (levels.length === depth + 1) leaves.push(topic);
    else if (branches.has(level)) branches.get(level)?.push(topic);
    else branches.set(level, [topic]);
  }
  return (
    <>
      {[...branches].slice(0, shown).map(([level, below]) => (
        <Branch
          key={level}
          level={level}
          topics={below}
          depth={depth + 1}
          isExpanded={isExpanded}
          selected={selected}
          select={select}
        />
      ))}
      {leaves.slice(0, shown).map((topic) => (
        <button key={topic} aria-label={topic} aria-current={topic === selected} onClick={() => select(topic)}>
          <FileText className="muted" />
          {topic.split("/").at(-1)}
        </button>
      ))}
      {Math.max(branches.size, leaves.length) > shown && (
        <button className="muted" onClick={() => setShown(shown * 2)}>
          {t("Show more")}
        </button>
      )}
    </>
  );
}
