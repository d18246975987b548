import { lookOf } from "./appearance";
import type { Step } from "./model";

export const DRAG_TYPE = "application/x-skein-step";

export const REPUBLISH = { function: "republish", args: { topic: "", payload: "${.}" } };

const STEPS: Step[] = [
  { kind: "source", from: "" },
  { kind: "source", from: "$events/client/connected" },
  { kind: "source", from: "$bridges/" },
  { kind: "filter", join: "AND", conditions: [{ left: "", operator: ">", right: "" }] },
  { kind: "transform", outputs: [{ expression: "", alias: "" }] },
  { kind: "sql", sql: 'SELECT *\nFROM "t/#"' },
  { kind: "sink", action: REPUBLISH },
  { kind: "sink", action: "" },
  { kind: "sink", action: { function: "console" } },
];

export function Palette({ add }: { add: (step: Step) => void }) {
  return (
    <div className="palette">
      {STEPS.map((step) => {
        const { Icon, title, role } = lookOf(step);
        return (
          <button
            key={title}
            className={`role-${role}`}
            draggable
            onDragStart={(event) => event.dataTransfer.setData(DRAG_TYPE, JSON.stringify(step))}
            onClick={() => add(step)}
          >
            <Icon className="step-icon" />
            {title}
          </button>
        );
      })}
    </div>
  );
}
