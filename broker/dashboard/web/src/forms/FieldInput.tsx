import { Button, FileInput, Input, NativeSelect, Switch, Textarea, TextInput } from "@mantine/core";
import { Plus, X } from "lucide-react";
import { t } from "../locale/translate";
import { IconCommand } from "../ui/controls";
import { plain } from "../ui/format";
import type { Field, TextFile } from "./fields";
import { FilesInput } from "./FilesInput";
import { PemInput } from "./PemInput";

interface Props {
  field: Field;
  value: unknown;
  error?: string;
  onChange: (value: unknown) => void;
}

type Pair = [string, unknown];

function Pairs({ pairs, onChange }: { pairs: Pair[]; onChange: (pairs: Pair[]) => void }) {
  return (
    <div className="stack" style={{ gap: 6 }}>
      {pairs.map(([name, value], index) => (
        <div key={index} className="row">
          <TextInput
            className="grow"
            aria-label={t("Name")}
            placeholder={t("Name")}
            value={name}
            onChange={(event) => onChange(pairs.with(index, [event.target.value, value]))}
          />
          <TextInput
            className="grow"
            aria-label={t("Value")}
            placeholder={t("Value")}
            value={plain(value)}
            onChange={(event) => onChange(pairs.with(index, [name, event.target.value]))}
          />
          <IconCommand label={t("Remove")} icon={<X />} onClick={() => onChange(pairs.toSpliced(index, 1))} />
        </div>
      ))}
      <div>
        <Button variant="light" size="compact-sm" leftSection={<Plus />} onClick={() => onChange([...pairs, ["", ""]])}>
          {t("Add")}
        </Button>
      </div>
    </div>
  );
}

export function FieldInput({ field, value, error, onChange }: Props) {
  const { kind = "text", label, help, required } = field;
  const wide = field.wide ?? ["code", "json", "pairs", "file", "files"].includes(kind);
  const frame = {
    label,
    description: help,
    error,
    required,
    className: wide ? "wide" : undefined,
    inputWrapperOrder: ["label", "input", "error", "description"] as ("label" | "input" | "error" | "description")[],
  };
  const input = {
    ...frame,
    disabled: field.fixed,
    // In a dialog, Mantine moves the focus to the element with this attribute.
    ...(field.autoFocus && { autoFocus: true, "data-autofocus": true }),
    placeholder: field.placeholder,
    value: String(value),
    onChange: (event: { target: { value: string } }) => onChange(event.target.value),
  };
  if (field.options) {
    const listed = field.options.some((option) => (typeof option === "string" ? option : option.value) === input.value);
    return <NativeSelect {...input} data={listed ? field.options : [input.value, ...field.options]} />;
  }
  switch (kind) {
    case "switch":
      return (
        <Switch
          className={wide ? "wide" : "switch"}
          label={label}
          description={help}
          error={error}
          disabled={field.fixed}
          checked={value === true}
          onChange={(event) => onChange(event.target.checked)}
        />
      );
    case "pairs":
      return (
        <Input.Wrapper {...frame} labelElement="div">
          <Pairs pairs={value as Pair[]} onChange={onChange} />
        </Input.Wrapper>
      );
    case "file":
      return (
        <FileInput
          {...frame}
          placeholder={t("Choose a file")}
          // So that a corrected file of the same name is read again.
          fileInputProps={{ onClick: (event) => (event.currentTarget.value = "") }}
          onChange={(file) => onChange(file ?? "")}
        />
      );
    case "files":
      return (
        <Input.Wrapper {...frame} labelElement="div">
          <FilesInput files={value as TextFile[]} onChange={onChange} />
        </Input.Wrapper>
      );
    case "pem":
      return <PemInput {...input} set={onChange} />;
    case "code":
    case "json":
      return (
        <Textarea
          {...input}
          classNames={{ input: "mono" }}
          spellCheck={false}
          resize="vertical"
          rows={Math.min(14, Math.max(3, input.value.split("\n").length))}
        />
      );
    case "password":
      return (
        <TextInput
          {...input}
          type="password"
          autoComplete={field.name === "password" && field.wide ? "current-password" : "new-password"}
        />
      );
    default:
      return <TextInput {...input} type={kind === "time" ? "datetime-local" : "text"} spellCheck={false} />;
  }
}
