import { TextInput } from "@mantine/core";
import { useHotkeys } from "@mantine/hooks";
import { ReactFlowProvider, useReactFlow, useViewportStore } from "@xyflow/react";
import { CodeXml, Download, FlaskConical, History, Network, Redo2, Undo2, Upload } from "lucide-react";
import { useEffect, useState } from "react";
import { messageOf, saveFile, url } from "../../api/client";
import { refresh, useDocument } from "../../api/queries";
import { useRuleCounts, useRules, type Rule } from "../../api/rules";
import { canWrite } from "../../api/session";
import { RuleWarning } from "../../editor/RenderedAction";
import { TestPane } from "../../editor/TestPane";
import { Canvas, FIT } from "../../flow/Canvas";
import { useDrawing } from "../../flow/drawing";
import { NODES_MAX } from "../../flow/file";
import { Inspector } from "../../flow/Inspector";
import { arrange, COLUMN_WIDTH, ROW_HEIGHT } from "../../flow/layout";
import { mayLink, type Graph, type Link, type Step } from "../../flow/model";
import { DRAG_TYPE, Palette } from "../../flow/Palette";
import { disabledNodes, loadFlow, reserveFlow, saveFlow, type Flow } from "../../flow/storage";
import { routeTraffic } from "../../flow/traffic";
import { FlowError, toRoutes, type Route } from "../../flow/translate";
import { chooseVersion, importGraph } from "../../flow/versions";
import { t } from "../../locale/translate";
import { Command, IconCommand } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { pretty } from "../../ui/format";
import { Banner, CodeBlock, Page } from "../../ui/layout";
import { notify, openDialog } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { useUnsavedWarning } from "../../ui/unsaved";

function useTraffic(flow: Flow) {
  const counts = useRuleCounts(flow.rules.map(({ id }) => id));
  try {
    return routeTraffic(
      toRoutes(flow.graph),
      flow.rules.map(({ id }) => counts?.get(id)),
    );
  } catch {
    return undefined;
  }
}

/** An unfinished drawing may have no routes. */
function disabledIn(graph: Graph, basis: Flow) {
  try {
    return disabledNodes(basis, toRoutes(graph, false));
  } catch {
    return undefined;
  }
}

/** The inspector narrows the canvas. This pans it so that the selected node's output stays in view. */
function useVisible(id?: string) {
  const view = useReactFlow();
  const width = useViewportStore((state) => state.width);
  useEffect(() => {
    const node = view.getNode(id ?? "");
    if (!node?.measured?.width || node.dragging) return;
    const { x, y, zoom } = view.getViewport();
    const hidden = x + (node.position.x + node.measured.width) * zoom + 24 - width;
    if (hidden > 0) void view.setViewport({ x: x - hidden, y, zoom });
  }, [view, width, id]);
}

/** `named` is called when a new flow has got its name. */
function Board({ flow, named }: { flow: Flow; named?: (id: string) => void }) {
  const drawing = useDrawing(flow.graph);
  const { graph, selected } = drawing;
  const view = useReactFlow();
  const traffic = useTraffic(flow);
  const rules = useRules();
  const [name, setName] = useState(flow.id);
  // Not `flow`, which follows the changes of others while the drawing does not.
  const [basis, setBasis] = useState(flow);
  const [failure, setFailure] = useState<string>();
  const [isSaving, setSaving] = useState(false);
  const [saved, setSaved] = useState(JSON.stringify(graph));
  const isNew = flow.id === "";
  const isChanged = JSON.stringify(graph) !== saved;
  useUnsavedWarning(isChanged);
  useVisible(selected?.id);
  useHotkeys([
    ["mod+Z", () => drawing.undo?.()],
    ["mod+shift+Z", () => drawing.redo?.()],
  ]);

  const fit = () => setTimeout(() => void view.fitView(FIT), 50);
  function load(next: Graph) {
    drawing.replace(next);
    fit();
  }
  /** Without a position the step follows the selected node, and is linked to it. */
  function add(step: Step, at?: { x: number; y: number }) {
    if (graph.nodes.length >= NODES_MAX) return setFailure(t("A flow can have at most {n} nodes.", { n: NODES_MAX }));
    let number = graph.nodes.length + 1;
    // A saved node's ID stands for its branch, so it is not used again.
    while ([...graph.nodes, ...basis.graph.nodes].some(({ id }) => id === `n${number}`)) number += 1;
    const node = {
      id: `n${number}`,
      step,
      ...(at ?? { x: selected ? selected.x + COLUMN_WIDTH : 0, y: selected?.y ?? 0 }),
    };
    while (!at && graph.nodes.some(({ x, y }) => Math.abs(x - node.x) < 100 && Math.abs(y - node.y) < 60))
      node.y += ROW_HEIGHT;
    const next = { nodes: [...graph.nodes, node], links: graph.links };
    const link: Link = [selected?.id ?? "", node.id];
    drawing.replace(!at && mayLink(next, link) ? { ...next, links: [...next.links, link] } : next, node.id);
    if (!at) fit();
  }
  async function withRoutes(action: (routes: Route[]) => unknown) {
    setFailure(undefined);
    try {
      await action(toRoutes(graph));
    } catch (error) {
      setFailure(messageOf(error));
      if (error instanceof FlowError) drawing.select(error.node);
    }
  }
  async function save() {
    setSaving(true);
    try {
      const taken = rules.data?.data.map(({ id }) => id) ?? [];
      setBasis(await saveFlow(basis.id ? basis : await reserveFlow(name), graph, taken));
      setSaved(JSON.stringify(graph));
      notify(t("Saved"));
      await refresh();
    } finally {
      setSaving(false);
    }
    named?.(name);
  }

  return (
    <Page
      title={isNew ? t("New flow") : flow.id}
      about={isChanged ? t("Unsaved changes") : t("Flow designer")}
      actions={
        <>
          <IconCommand label={t("Undo")} icon={<Undo2 />} disabled={!drawing.undo} onClick={() => drawing.undo?.()} />
          <IconCommand label={t("Redo")} icon={<Redo2 />} disabled={!drawing.redo} onClick={() => drawing.redo?.()} />
          <IconCommand
            label={t("Arrange")}
            icon={<Network />}
            onClick={() => load({ ...graph, nodes: arrange(graph.nodes, graph.links) })}
          />
          <IconCommand label={t("Versions")} icon={<History />} onClick={() => chooseVersion(flow.versions, load)} />
          <IconCommand label={t("Import")} icon={<Upload />} onClick={() => importGraph(load)} />
          <IconCommand
            forViewers
            label={t("Export")}
            icon={<Download />}
            onClick={() => saveFile(`${name || "flow"}.json`, new Blob([pretty(graph)]))}
          />
          <IconCommand
            forViewers
            label={t("Show SQL")}
            icon={<CodeXml />}
            onClick={() =>
              withRoutes((routes) =>
                openDialog(
                  "SQL",
                  routes.map(({ sql }, index) => <CodeBlock key={index}>{sql}</CodeBlock>),
                ),
              )
            }
          />
          {isNew && canWrite() && (
            <TextInput
              w={150}
              aria-label={t("Flow name")}
              placeholder={t("Flow name")}
              value={name}
              onChange={(event) => setName(event.target.value)}
            />
          )}
          <Command
            label={t("Test")}
            icon={<FlaskConical />}
            onClick={() =>
              withRoutes((routes) => openDialog(t("Test"), <TestPane statements={routes.map(({ sql }) => sql)} />))
            }
          />
          <Command primary label={t("Save")} disabled={isSaving} onClick={() => withRoutes(save)} />
        </>
      }
    >
      {failure && <Banner tone="bad">{failure}</Banner>}
      {[...new Set(flow.rules.flatMap(({ warnings = [] }) => warnings))].map((warning) => (
        <RuleWarning key={warning} text={warning} />
      ))}
      {canWrite() && <Palette add={add} />}
      <div className="designer">
        <Canvas
          {...drawing.canvas}
          traffic={traffic}
          disabled={disabledIn(graph, basis)}
          fitView={!isNew}
          nodesDraggable={canWrite()}
          nodesConnectable={canWrite()}
          deleteKeyCode={canWrite() ? ["Delete", "Backspace"] : null}
          hint={
            graph.nodes.length === 0 &&
            t("Drag a topic here, then filters, transforms and a sink. Connect them by their dots.")
          }
          isValidConnection={({ source, target }) => mayLink(graph, [source, target])}
          onConnect={({ source, target }) => drawing.replace({ ...graph, links: [...graph.links, [source, target]] })}
          onNodeDragStart={() => drawing.checkpoint()}
          onBeforeDelete={() => {
            drawing.checkpoint();
            return Promise.resolve(true);
          }}
          onDragOver={(event) => event.preventDefault()}
          onDrop={(event) => {
            event.preventDefault();
            const step = event.dataTransfer.getData(DRAG_TYPE);
            if (step)
              add(
                JSON.parse(step) as Step,
                view.screenToFlowPosition({ x: event.clientX - 100, y: event.clientY - 30 }),
              );
          }}
        />
        {selected && canWrite() && <Inspector node={selected} drawing={drawing} />}
      </div>
    </Page>
  );
}

function SavedBoard({ id }: { id: string }) {
  const rules = useDocument<Rule[]>(url`/flows/${id}`);
  // The drawing starts from the rules as they are now, not from the cache.
  const fresh = { ...rules, data: rules.isFetchedAfterMount ? rules.data : undefined };
  return (
    <Loaded stale query={fresh}>
      {(data) => <Board flow={loadFlow(id, data)} />}
    </Loaded>
  );
}

export function Designer() {
  const [id, setId] = useParam("id");
  return (
    <ReactFlowProvider key={id}>
      {id ? <SavedBoard id={id} /> : <Board flow={loadFlow("", [])} named={setId} />}
    </ReactFlowProvider>
  );
}
