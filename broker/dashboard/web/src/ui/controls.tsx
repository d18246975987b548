/** Buttons. Those that change something are hidden from a viewer. */
import { ActionIcon, Button, Switch } from "@mantine/core";
import { Pencil, Plus, Trash2 } from "lucide-react";
import type { ReactNode } from "react";
import { canWrite } from "../api/session";
import { t } from "../locale/translate";
import { approve, openDialog, perform } from "./overlays";

interface Props {
  label: string;
  icon?: ReactNode;
  onClick: () => unknown;
  forViewers?: boolean;
  disabled?: boolean;
}

export function Command({ label, icon, onClick, forViewers, disabled, primary }: Props & { primary?: boolean }) {
  if (!forViewers && !canWrite()) return null;
  return (
    <Button variant={primary ? "filled" : "default"} leftSection={icon} disabled={disabled} onClick={() => onClick()}>
      {label}
    </Button>
  );
}

export const Add = (props: Props) => <Command primary icon={<Plus />} {...props} />;

export function IconCommand({ label, icon, onClick, forViewers, disabled }: Props) {
  if (!forViewers && !canWrite()) return null;
  return (
    <ActionIcon
      variant="subtle"
      color="gray"
      c={disabled ? undefined : "dimmed"}
      bg={disabled ? "none" : undefined}
      title={label}
      aria-label={label}
      disabled={disabled}
      onClick={() => onClick()}
    >
      {icon}
    </ActionIcon>
  );
}

export const Edit = ({ onClick }: { onClick: () => unknown }) => (
  <IconCommand label={t("Edit")} icon={<Pencil />} onClick={onClick} />
);

/** Asks before something is destroyed. */
export function confirm(verb: string, question: string, change: () => unknown) {
  void perform(() => approve(verb, question).then(change), t("Done"));
}

/** `effect` says what else is lost. */
export function Delete({ name, effect = "", run }: { name: string; effect?: string; run: () => unknown }) {
  return (
    <IconCommand
      label={t("Delete")}
      icon={<Trash2 />}
      onClick={() => confirm(t("Delete"), `${t("Delete {name}? This cannot be undone.", { name })} ${effect}`, run)}
    />
  );
}

export function Toggle({ name, on, set }: { name: string; on: boolean; set: (on: boolean) => unknown }) {
  if (!canWrite()) return on ? t("Yes") : t("No");
  return (
    <Switch aria-label={t("Enable {name}", { name })} checked={on} onChange={() => void perform(() => set(!on))} />
  );
}

export interface Choice {
  name: string;
  about?: string;
  choose: () => unknown;
}

/** The first step of a guided set-up. */
export function openChoices(title: string, choices: Choice[]) {
  openDialog(
    title,
    <div className="choices">
      {choices.map(({ name, about, choose }, index) => (
        <button key={index} onClick={() => choose()}>
          <strong>{name}</strong>
          <span className="muted">{about}</span>
        </button>
      ))}
    </div>,
    700,
  );
}
