import { useEdgesState, useNodesState } from "@xyflow/react";
import { useRef, useState } from "react";
import { toEdge, toNode } from "./Canvas";
import type { Graph, Step } from "./model";

const UNDO_MAX = 100;

/** The graph that is being edited, with its selection, undo and redo. */
export function useDrawing(initial: Graph) {
  const [nodes, setNodes, onNodesChange] = useNodesState(initial.nodes.map(toNode));
  const [edges, setEdges, onEdgesChange] = useEdgesState(initial.links.map(toEdge));
  const [history, setHistory] = useState({ past: [] as Graph[], future: [] as Graph[] });
  const typingIn = useRef<string>(undefined);
  const graph: Graph = {
    nodes: nodes.map(({ id, data, position }) => ({
      id,
      step: data.step,
      x: Math.round(position.x),
      y: Math.round(position.y),
    })),
    links: edges.map(({ source, target }) => [source, target]),
  };
  const selected = graph.nodes[nodes.findIndex((node) => node.selected)];

  function show(next: Graph, select?: string) {
    setNodes((old) =>
      next.nodes.map((node) => ({
        ...old.find(({ id }) => id === node.id),
        ...toNode(node),
        selected: node.id === select,
      })),
    );
    setEdges(next.links.map(toEdge));
  }
  /** Edits of one node in a row are one step of undo. */
  function checkpoint(node?: string) {
    if (node === undefined || node !== typingIn.current)
      setHistory(({ past }) => ({ past: [...past, graph].slice(-UNDO_MAX), future: [] }));
    typingIn.current = node;
  }
  function travel(target: Graph | undefined, next: typeof history) {
    return (
      target &&
      (() => {
        typingIn.current = undefined;
        setHistory(next);
        show(target);
      })
    );
  }
  const { past, future } = history;
  return {
    graph,
    selected,
    checkpoint,
    canvas: { nodes, edges, onNodesChange, onEdgesChange },
    select: (id?: string) => show(graph, id),
    replace(next: Graph, select = selected?.id) {
      checkpoint();
      show(next, select);
    },
    edit(id: string, step: Step) {
      checkpoint(id);
      setNodes((old) => old.map((node) => (node.id === id ? { ...node, data: { step } } : node)));
    },
    undo: travel(past.at(-1), { past: past.slice(0, -1), future: [...future, graph] }),
    redo: travel(future.at(-1), { past: [...past, graph], future: future.slice(0, -1) }),
  };
}
