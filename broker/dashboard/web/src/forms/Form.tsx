import { Button } from "@mantine/core";
import { useState, type ReactNode } from "react";
import { ApiError, ConflictError, messageOf, type Json } from "../api/client";
import { refresh } from "../api/queries";
import { t } from "../locale/translate";
import { Banner } from "../ui/layout";
import { Cancelled, closeDialog, notify, openDialog } from "../ui/overlays";
import { useUnsavedWarning, type DraftScope } from "../ui/unsaved";
import { currentDocument, isEdited, rebase, type Edit, type Select } from "./edits";
import { FieldInput } from "./FieldInput";
import { blamedField, FieldError, toInput, toRequest, type Field } from "./fields";

interface Props<T> {
  fields: Field[] | ((inputs: Json) => Field[]);
  initial?: object;
  /** Gives `initial` anew after a conflict. Needed unless `initial` is itself the argument of `ifMatch`. */
  select?: Select;
  /** `basis` is `initial` as it was when the user began to edit, or at the last conflict. */
  submit: (request: T, basis: Json) => unknown;
  verb?: string;
  /** Adds a button that tries the input without saving it. */
  test?: (request: T) => unknown;
  cancel?: () => void;
  readOnly?: boolean;
  single?: boolean;
  /** Asks before unsaved input is discarded. */
  draft?: DraftScope;
}

/** `T` is the request that the fields add up to; the broker validates it. */
export function Form<T = Json>({
  fields,
  initial = {},
  select,
  submit,
  verb,
  test,
  cancel,
  readOnly,
  single,
  draft,
}: Props<T>) {
  const [busy, setBusy] = useState(false);
  const [outcome, setOutcome] = useState<{ message: string; field?: string; good?: boolean }>();
  // A page reads its data again, as when its tab gets the focus. Input on a newer basis would hide a conflict.
  const [edit, setEdit] = useState<Edit>();
  const inputs = edit?.inputs ?? {};
  const document = draft && edit ? edit.basis : (initial as Json);
  const shown = typeof fields === "function" ? fields({ ...document, ...inputs }) : fields;

  useUnsavedWarning(!!draft && !!edit && shown.some((field) => isEdited(field, edit)), draft);

  /** Puts the input on top of the other change, so that the next save keeps that change. Returns what to tell the user. */
  function follow(conflict: ConflictError) {
    const { change, message } = conflict;
    const current = currentDocument(conflict, [initial, document], select);
    if (!current) return message;
    setEdit((now) => rebase(now ?? { basis: document, inputs }, shown, current));
    if (!change) return message;
    return t(
      "Someone else has changed this since you opened it: {change}. Nothing was saved. Save again to apply your edits to their version.",
      { change },
    );
  }

  async function run(action: Props<T>["submit"], success?: string) {
    setBusy(true);
    setOutcome(undefined);
    try {
      await action(toRequest(shown, inputs, document) as T, document);
      // A form on a page goes on to show what the broker has stored.
      if (draft === "page") setEdit((now) => (now === edit ? undefined : now));
      if (success) setOutcome({ message: success, good: true });
    } catch (error) {
      const message = error instanceof ConflictError ? follow(error) : messageOf(error);
      if (error instanceof ApiError && error.status === 412) void refresh();
      const original = error instanceof ApiError ? error.original : message;
      if (!(error instanceof Cancelled))
        setOutcome({ message, field: error instanceof FieldError ? error.field : blamedField(shown, original) });
    }
    setBusy(false);
  }

  const grid = (list: Field[]) => (
    <div className={single ? "fields single" : "fields"}>
      {list.map((field) => (
        <FieldInput
          key={field.name}
          field={readOnly ? { ...field, fixed: true } : field}
          value={inputs[field.name] ?? toInput(field, document)}
          error={outcome?.field === field.name ? outcome.message : undefined}
          onChange={(value) =>
            setEdit((old) => ({ basis: old?.basis ?? document, inputs: { ...old?.inputs, [field.name]: value } }))
          }
        />
      ))}
    </div>
  );
  const sectionOf = (field: Field) => field.section ?? (field.advanced ? t("Advanced") : "");
  const fieldsIn = (section: string) => shown.filter((field) => sectionOf(field) === section);
  const sections = [...new Set(shown.map(sectionOf))].filter(Boolean);
  // Never closes a section, as the attribute `open` would once the error is gone.
  const reveal = (details: HTMLDetailsElement | null) => {
    if (details?.querySelector("[aria-invalid=true], .mantine-InputWrapper-error")) details.open = true;
  };
  return (
    <form
      className="stack"
      noValidate
      onSubmit={(event) => {
        event.preventDefault();
        void run(submit);
      }}
    >
      {grid(fieldsIn(""))}
      {sections.map((section) => (
        <details key={section} className="advanced" ref={reveal}>
          <summary>{section}</summary>
          {grid(fieldsIn(section))}
        </details>
      ))}
      {outcome && !outcome.field && <Banner tone={outcome.good ? "good" : "bad"}>{outcome.message}</Banner>}
      {!readOnly && (
        <div className="row end">
          {test && (
            <Button
              variant="light"
              mr="auto"
              disabled={busy}
              onClick={() => void run(test, t("The connection works."))}
            >
              {t("Test connection")}
            </Button>
          )}
          {cancel && (
            <Button variant="default" onClick={cancel}>
              {t("Cancel")}
            </Button>
          )}
          <Button type="submit" loading={busy} fullWidth={single && !cancel}>
            {verb ?? t("Save")}
          </Button>
        </div>
      )}
    </form>
  );
}

/** A form in a dialog. `after` runs once the change is made and the dialog is closed. */
export function openForm<T = Json>(
  title: string,
  { intro, after, ...props }: Props<T> & { intro?: ReactNode; after?: (result: unknown) => void },
) {
  const submit = async (request: T, basis: Json) => {
    const result = await props.submit(request, basis);
    closeDialog();
    notify(t("Saved"));
    void refresh();
    after?.(result);
  };
  openDialog(
    title,
    <>
      {intro && <p className="muted">{intro}</p>}
      <Form {...props} draft="dialog" submit={submit} cancel={closeDialog} />
    </>,
    props.single ? 460 : 680,
  );
}
