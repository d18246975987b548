import { Button } from "@mantine/core";
import { useState, type ReactNode } from "react";
import { ApiError, messageOf, type Json } from "../api/client";
import { refresh } from "../api/queries";
import { t } from "../locale/translate";
import { plain } from "../ui/format";
import { Banner } from "../ui/layout";
import { Cancelled, closeDialog, notify, openDialog } from "../ui/overlays";
import { useUnsavedWarning, type DraftScope } from "../ui/unsaved";
import { FieldInput } from "./FieldInput";
import { blamedField, FieldError, toInput, toRequest, type Field } from "./fields";

interface Props<T> {
  fields: Field[] | ((inputs: Json) => Field[]);
  initial?: object;
  /** `basis` is `initial` as it was when the user began to edit. */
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
  submit,
  verb,
  test,
  cancel,
  readOnly,
  single,
  draft,
}: Props<T>) {
  const [inputs, setInputs] = useState<Json>({});
  const [busy, setBusy] = useState(false);
  const [outcome, setOutcome] = useState<{ message: string; field?: string; good?: boolean }>();
  // A page reads its data again, as when its tab gets the focus. Input on a newer basis would hide a conflict.
  const [began, setBegan] = useState<Json>();
  const document = draft && began && Object.keys(inputs).length > 0 ? began : (initial as Json);
  const shown = typeof fields === "function" ? fields({ ...document, ...inputs }) : fields;

  const isEdited = (field: Field) =>
    field.name in inputs && plain(inputs[field.name]) !== plain(toInput(field, document));
  useUnsavedWarning(draft !== undefined && shown.some(isEdited), draft);

  async function run(action: Props<T>["submit"], success?: string) {
    setBusy(true);
    setOutcome(undefined);
    try {
      await action(toRequest(shown, inputs, document) as T, document);
      // A form on a page goes on to show what the broker has stored.
      if (draft === "page") setInputs((now) => (now === inputs ? {} : now));
      if (success) setOutcome({ message: success, good: true });
    } catch (error) {
      const message = messageOf(error);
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
          onChange={(value) => {
            setBegan(document);
            setInputs((old) => ({ ...old, [field.name]: value }));
          }}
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
