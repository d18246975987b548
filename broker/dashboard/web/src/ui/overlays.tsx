/** The one dialog, the one question above it, and the one notification that can be open. */
import { Button, Modal, Notification } from "@mantine/core";
import { useEffect, type ReactNode } from "react";
import { useLocation } from "react-router";
import { messageOf, onOpenAccess } from "../api/client";
import { refresh } from "../api/queries";
import { expired } from "../api/session";
import { t } from "../locale/translate";
import { createStore } from "./store";
import { mayDiscard } from "./unsaved";

const dialog = createStore<{ id: number; title: string; content: ReactNode; width: number } | null>(null);
const toast = createStore<{ text: string; failed: boolean } | null>(null);
const question = createStore<{ verb: string; content: ReactNode; answer: (yes: boolean) => void } | null>(null);
let dialogs = 0;

export const openDialog = (title: string, content: ReactNode, width = 640) =>
  dialog.set({ id: ++dialogs, title, content, width });
export const closeDialog = () => dialog.set(null);
export const notify = (text: string, failed = false) => toast.set({ text, failed });

/** The user has declined a change. It is not reported as a failure. */
export class Cancelled extends Error {}

/** Asks in the middle of a change, and throws `Cancelled` on a no. An open form keeps its input. */
export async function approve(verb: string, content: ReactNode) {
  question.get()?.answer(false);
  const yes = await new Promise<boolean>((resolve) => {
    const answer = (yes: boolean) => {
      question.set(null);
      resolve(yes);
    };
    question.set({ verb, content, answer });
  });
  if (!yes) throw new Cancelled();
}

/** Shows `text` during a slow step before a change. Throws `Cancelled` if the user closes the change's form meanwhile. */
export async function prepare<T>(text: string, step: Promise<T>): Promise<T> {
  const form = dialog.get();
  notify(text);
  const result = await step.finally(() => toast.get()?.text === text && toast.set(null));
  if (form && dialog.get() !== form) throw new Cancelled();
  return result;
}

onOpenAccess((warning, deletesMessages) =>
  approve(deletesMessages ? t("Delete") : t("Open the broker"), <b>{warning}</b>),
);

/** Runs a change, reports its failure, and reloads what is on screen. */
export async function perform(change: () => unknown, done?: string) {
  try {
    await change();
    if (done) notify(done);
  } catch (error) {
    if (error instanceof Cancelled) return;
    notify(messageOf(error), true);
  }
  await refresh();
}

export function Overlays() {
  const shown = dialog.useValue();
  const message = toast.useValue();
  const { pathname } = useLocation();
  const asked = question.useValue();
  const isExpired = expired.useValue();
  useEffect(
    () => () => {
      question.get()?.answer(false);
      closeDialog();
    },
    [pathname],
  );
  useEffect(() => {
    if (!message || message.failed) return;
    const timer = setTimeout(() => toast.set(null), 4000);
    return () => clearTimeout(timer);
  }, [message]);
  const close = { "aria-label": t("Close") };
  const modal = (isOnTop: boolean) => ({
    // Keeps Backspace from deleting the selected node of a canvas behind it.
    className: "nokey",
    padding: "lg",
    radius: "md",
    lockScroll: false,
    closeOnClickOutside: false,
    closeOnEscape: isOnTop,
    trapFocus: isOnTop,
    inert: !isOnTop,
    closeButtonProps: close,
    transitionProps: { duration: 0 },
    overlayProps: { backgroundOpacity: 0.45 },
  });
  return (
    <>
      <Modal
        {...modal(!asked && !isExpired)}
        opened={shown !== null}
        onClose={() => mayDiscard("dialog") && closeDialog()}
        title={shown?.title}
        size={shown?.width}
      >
        <div key={shown?.id} className="stack">
          {shown?.content}
        </div>
      </Modal>
      <Modal
        {...modal(!isExpired)}
        opened={asked !== null}
        onClose={() => asked?.answer(false)}
        title={asked?.verb}
        size={500}
        zIndex={400}
      >
        <div className="stack" style={{ overflowWrap: "anywhere" }}>
          {asked?.content}
          <div className="row end">
            <Button variant="default" data-autofocus onClick={() => asked?.answer(false)}>
              {t("Cancel")}
            </Button>
            <Button color="red" onClick={() => asked?.answer(true)}>
              {asked?.verb}
            </Button>
          </div>
        </div>
      </Modal>
      {message && (
        <Notification
          className="toast"
          withBorder
          color={message.failed ? "red" : "teal"}
          closeButtonProps={close}
          onClose={() => toast.set(null)}
        >
          {message.text}
        </Notification>
      )}
    </>
  );
}
