import { FileText } from "lucide-react";
import { useState } from "react";

interface Props {
  topics: string[];
  depth?: number;
  selected: string;
  select: (topic: string) => void;
}

/** Levels render when they are opened, so a deep topic costs nothing until then. */
function Branch({ level, ...props }: Props & { level: string }) {
  const [isOpen, setOpen] = useState((props.depth ?? 0) < 2 || props.topics.includes(props.selected));
  return (
    <details
      open={isOpen}
      onToggle={(event) => {
        event.stopPropagation();
        setOpen(event.currentTarget.open);
      }}
    >
      <summary>
        {level}/ <span className="tag">{props.topics.length}</span>
      </summary>
      <div>{isOpen && <TopicTree {...props} />}</div>
    </details>
  );
}

export function TopicTree({ topics, depth = 0, selected, select }: Props) {
  const leaves: string[] = [];
  const branches = new Map<string, string[]>();
  for (const topic of topics) {
    const levels = topic.split("/");
    const level = levels[depth] ?? "";
    if (levels.length === depth + 1) leaves.push(topic);
    else branches.set(level, [...(branches.get(level) ?? []), topic]);
  }
  return (
    <>
      {[...branches].map(([level, below]) => (
        <Branch key={level} level={level} topics={below} depth={depth + 1} selected={selected} select={select} />
      ))}
      {leaves.map((topic) => (
        <button key={topic} aria-label={topic} aria-current={topic === selected} onClick={() => select(topic)}>
          <FileText className="muted" />
          {topic.split("/").at(-1)}
        </button>
      ))}
    </>
  );
}
