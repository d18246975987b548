import { useComputedColorScheme } from "@mantine/core";
import {
  Background,
  BaseEdge,
  Controls,
  EdgeLabelRenderer,
  getBezierPath,
  Handle,
  Position,
  ReactFlow,
  type Edge,
  type EdgeProps,
  type Node,
  type NodeProps,
  type ReactFlowProps,
} from "@xyflow/react";
import "@xyflow/react/style.css";
import { Workflow } from "lucide-react";
import { createContext, use } from "react";
import { t } from "../locale/translate";
import { compact } from "../ui/format";
import { Empty } from "../ui/states";
import { lookOf } from "./appearance";
import "./flow.css";
import { hasInput, linkId, type GraphNode, type Link, type Step } from "./model";
import { useNotes, type Note } from "./notes";
import type { Traffic } from "./traffic";

/** `rule` marks a node that stands for a whole rule. */
export type StepNode = Node<{ step: Step; rule?: { id: string; enable: boolean } }>;

export const toNode = ({ id, step, x, y }: GraphNode): StepNode => ({
  id,
  type: "step",
  position: { x, y },
  data: { step },
});
export const toEdge = (link: Link): Edge => ({ id: linkId(link), type: "traffic", source: link[0], target: link[1] });

const TrafficContext = createContext<Map<string, Traffic> | undefined>(undefined);
const DisabledContext = createContext<Set<string> | undefined>(undefined);
const NoteContext = createContext(new Map<string, Note | undefined>());

function StepView({ id, data: { step, rule }, isConnectable }: NodeProps<StepNode>) {
  const { Icon, title, detail, role } = lookOf(step);
  const note = use(NoteContext).get(id);
  const isDisabled = use(DisabledContext)?.has(id) ?? rule?.enable === false;
  return (
    <div className={`step role-${role} ${isDisabled ? "off" : ""}`} data-tone={note?.tone} title={detail}>
      {(rule ?? hasInput(step)) && <Handle type="target" position={Position.Left} isConnectable={isConnectable} />}
      <Icon className="step-icon" />
      <div className="grow">
        <strong className="clip">
          <span>{rule?.id ?? title}</span>
          {isDisabled && <span className="muted"> · {t("Disabled")}</span>}
        </strong>
        <div className="mono">{detail.trim() || "…"}</div>
      </div>
      {note && (
        <div className={`note ${note.tone}`} title={note.detail}>
          <div>{note.text}</div>
          {note.detail && <div className="muted clip">{note.detail}</div>}
        </div>
      )}
      {step.kind !== "sink" && <Handle type="source" position={Position.Right} isConnectable={isConnectable} />}
    </div>
  );
}

function TrafficEdge(props: EdgeProps) {
  const traffic = use(TrafficContext)?.get(props.id);
  const isBlocked = use(NoteContext).get(props.target)?.isBlocked;
  const [path, x, y] = getBezierPath(props);
  return (
    <>
      <BaseEdge path={path} className={isBlocked ? "blocked" : traffic?.rate ? "flowing" : undefined} />
      {traffic && (
        <EdgeLabelRenderer>
          <div className="traffic" style={{ transform: `translate(-50%, -50%) translate(${x}px, ${y}px)` }}>
            {isBlocked ? <b className="bad">{t("Not delivered")}</b> : <b>{compact(traffic.rate)}/s</b>}
            {/* Below "Not delivered", the total would read as the number of lost messages. */}
            {!isBlocked && <div className="muted">Σ {compact(traffic.total)}</div>}
            {traffic.failed > 0 && <div className="bad">{t("{n} failed", { n: compact(traffic.failed) })}</div>}
          </div>
        </EdgeLabelRenderer>
      )}
    </>
  );
}

const nodeTypes = { step: StepView };
const edgeTypes = { traffic: TrafficEdge };
export const FIT = { maxZoom: 1.1, padding: "24px" } as const;

export function Canvas({
  traffic,
  disabled,
  hint,
  ...props
}: ReactFlowProps<StepNode> & { traffic?: Map<string, Traffic>; disabled?: Set<string>; hint?: string | false }) {
  const scheme = useComputedColorScheme();
  const nodes = props.nodes ?? props.defaultNodes ?? [];
  const noteOf = useNotes(nodes.map(({ data }) => data.step));
  return (
    <div className="canvas">
      <TrafficContext value={traffic}>
        <NoteContext value={new Map(nodes.map(({ id, data }) => [id, noteOf(data.step)]))}>
          <DisabledContext value={disabled}>
            <ReactFlow
              fitView
              fitViewOptions={FIT}
              minZoom={0.2}
              forceColorMode={scheme}
              nodeTypes={nodeTypes}
              edgeTypes={edgeTypes}
              {...props}
            >
              <Background />
              <Controls showInteractive={false} fitViewOptions={FIT} />
            </ReactFlow>
          </DisabledContext>
        </NoteContext>
      </TrafficContext>
      {hint && <Empty icon={<Workflow />}>{hint}</Empty>}
    </div>
  );
}
