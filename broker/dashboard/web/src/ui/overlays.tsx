/** The one dialog and the one notification that can be open. */
import { Modal, Notification } from "@mantine/core";
import { useEffect, type ReactNode } from "react";
import { useLocation } from "react-router";
import { messageOf } from "../api/client";
import { refresh } from "../api/queries";
import { t } from "../locale/translate";
import { createStore } from "./store";

const dialog = createStore<{ id: number; title: string; content: ReactNode; width: number } | null>(null);
const toast = createStore<{ text: string; failed: boolean } | null>(null);
let dialogs = 0;

export const openDialog = (title: string, content: ReactNode, width = 640) =>
  dialog.set({ id: ++dialogs, title, content, width });
export const closeDialog = () => dialog.set(null);
export const notify = (text: string, failed = false) => toast.set({ text, failed });

/** Runs a change, reports its failure, and reloads what is on screen. */
export async function perform(change: () => unknown, done?: string) {
  try {
    await change();
    if (done) notify(done);
  } catch (error) {
    notify(messageOf(error), true);
  }
  await refresh();
}

export function Overlays() {
  const shown = dialog.useValue();
  const message = toast.useValue();
  const { pathname } = useLocation();
  useEffect(() => closeDialog, [pathname]);
  useEffect(() => {
    if (!message || message.failed) return;
    const timer = setTimeout(() => toast.set(null), 4000);
    return () => clearTimeout(timer);
  }, [message]);
  const close = { "aria-label": t("Close") };
  return (
    <>
      <Modal
        opened={shown !== null}
        onClose={closeDialog}
        title={shown?.title}
        size={shown?.width}
        padding="lg"
        radius="md"
        lockScroll={false}
        closeOnClickOutside={false}
        closeButtonProps={close}
        transitionProps={{ duration: 0 }}
        overlayProps={{ backgroundOpacity: 0.45 }}
      >
        <div key={shown?.id} className="stack">
          {shown?.content}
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
