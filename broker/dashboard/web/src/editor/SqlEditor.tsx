import { EditorView } from "@codemirror/view";
import { useEffect, useEffectEvent, useRef } from "react";
import { useEvents } from "../api/rules";
import { sqlExtensions } from "./setup";

export function SqlEditor({ value, onChange }: { value: string; onChange: (sql: string) => void }) {
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const initial = useEffectEvent(() => value);
  const changed = useEffectEvent((sql: string) => sql !== value && onChange(sql));
  // Completion reads the events from the cache.
  useEvents();
  useEffect(() => {
    if (!host.current) return;
    // In a shadow root CodeMirror adopts its style sheet; elsewhere it needs an inline one, which the CSP forbids.
    const root = host.current.shadowRoot ?? host.current.attachShadow({ mode: "open" });
    const listener = EditorView.updateListener.of(
      (update) => update.docChanged && changed(update.state.doc.toString()),
    );
    const editor = new EditorView({ parent: root, root, doc: initial(), extensions: [sqlExtensions(), listener] });
    view.current = editor;
    return () => editor.destroy();
  }, []);
  useEffect(() => {
    const doc = view.current?.state.doc;
    if (doc && doc.toString() !== value)
      view.current?.dispatch({ changes: { from: 0, to: doc.length, insert: value } });
  }, [value]);
  return <div ref={host} className="nokey" />;
}
