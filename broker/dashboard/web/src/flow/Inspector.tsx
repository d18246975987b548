import { NativeSelect } from "@mantine/core";
import { Trash2, X } from "lucide-react";
import { t } from "../locale/translate";
import { Command, IconCommand } from "../ui/controls";
import { Banner, Card } from "../ui/layout";
import { lookOf } from "./appearance";
import type { useDrawing } from "./drawing";
import { mayLink, type Condition, type GraphNode } from "./model";
import { StepForm } from "./StepForm";
import { useUnquoted } from "./warnings";

/** The panel of the selected node. Its list of targets makes links without a mouse. */
export function Inspector({
  node: { id, step },
  drawing,
}: {
  node: GraphNode;
  drawing: ReturnType<typeof useDrawing>;
}) {
  const { graph } = drawing;
  const targets = graph.nodes
    .filter((other) => mayLink(graph, [id, other.id]))
    .map((other) => ({ value: other.id, label: `${lookOf(other.step).title} ${lookOf(other.step).detail}` }));
  const [word] = useUnquoted(graph.nodes.map(({ step }) => step))(step);
  const quote = (condition: Condition) =>
    condition.right.trim() === word ? { ...condition, right: `'${word}'` } : condition;
  const remove = () =>
    drawing.replace({
      nodes: graph.nodes.filter((node) => node.id !== id),
      links: graph.links.filter((link) => !link.includes(id)),
    });
  return (
    <Card
      title={lookOf(step).title}
      actions={
        <>
          <IconCommand label={t("Remove")} icon={<Trash2 />} onClick={remove} />
          <IconCommand label={t("Close")} icon={<X />} onClick={() => drawing.select()} />
        </>
      }
    >
      <StepForm key={id} value={step} onChange={(changed) => drawing.edit(id, changed)} />
      {word && step.kind === "filter" && (
        <>
          <Banner tone="warn">{t("{name} is not a column.", { name: word })}</Banner>
          <Command
            label={t("Compare with the text '{name}'", { name: word })}
            onClick={() => drawing.edit(id, { ...step, conditions: step.conditions.map(quote) })}
          />
        </>
      )}
      {targets.length > 0 && (
        <NativeSelect
          label={t("Connect to")}
          value=""
          data={["", ...targets]}
          onChange={(event) => drawing.replace({ ...graph, links: [...graph.links, [id, event.target.value]] })}
        />
      )}
    </Card>
  );
}
