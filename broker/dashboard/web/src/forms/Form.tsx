import { Button } from "@mantine/core";
import { useState, type ReactNode } from "react";
import { messageOf, type Json } from "../api/client";
import { refresh } from "../api/queries";
import { t } from "../locale/translate";
import { Banner } from "../ui/layout";
import { closeDialog, notify, openDialog } from "../ui/overlays";
import { FieldInput } from "./FieldInput";
import { blamedField, FieldError, toInput, toRequest, type Field } from "./fields";

interface Props<T> {
  fields: Field[] | ((inputs: Json) => Field[]);
  initial?: object;
  submit: (request: T) => unknown;
  verb?: string;
  /** Adds a button that tries the input without saving it. */
  test?: (request: T) => unknown;
  cancel?: () => void;
  readOnly?: boolean;
  single?: boolean;
}

/** `T` is the request that the fields add up to; the broker validates it. */
export function Form<T = Json>({ fields, initial = {}, submit, verb, test, cancel, readOnly, single }: Props<T>) {
  const [inputs, setInputs] = useState<Json>({});
  const [busy, setBusy] = useState(false);
  const [outcome, setOutcome] = useState<{ message: string; field?: string; good?: boolean }>();
  const document = initial as Json;
  const shown = typeof fields === "function" ? fields({ ...document, ...inputs }) : fields;

  async function run(action: (request: T) => unknown, success?: string) {
    setBusy(true);
    setOutcome(undefined);
    try {
      await action(toRequest(shown, inputs, document) as T);
      if (success) setOutcome({ message: success, good: true });
    } catch (error) {
      const message = messageOf(error);
      setOutcome({ message, field: error instanceof FieldError ? error.field : blamedField(shown, message) });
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
          onChange={(value) => setInputs((old) => ({ ...old, [field.name]: value }))}
        />
      ))}
    </div>
  );
  const advanced = shown.filter((field) => field.advanced);
  return (
    <form
      className="stack"
      noValidate
      onSubmit={(event) => {
        event.preventDefault();
        void run(submit);
      }}
    >
      {grid(shown.filter((field) => !field.advanced))}
      {advanced.length > 0 && (
        <details className="advanced" open={advanced.some((field) => field.name === outcome?.field) || undefined}>
          <summary>{t("Advanced")}</summary>
          {grid(advanced)}
        </details>
      )}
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
  const submit = async (request: T) => {
    const result = await props.submit(request);
    closeDialog();
    notify(t("Saved"));
    void refresh();
    after?.(result);
  };
  openDialog(
    title,
    <>
      {intro && <p className="muted">{intro}</p>}
      <Form {...props} submit={submit} cancel={closeDialog} />
    </>,
    props.single ? 460 : 680,
  );
}
