import { Button, FileButton, TextInput } from "@mantine/core";
import { Plus, X } from "lucide-react";
import { useRef } from "react";
import { t } from "../locale/translate";
import { IconCommand } from "../ui/controls";
import { perform } from "../ui/overlays";
import { isNamesake, withFile, type TextFile } from "./fields";

/** A list of text files, to which the user adds files of this computer. A name can be given its folder. */
export function FilesInput({ files, onChange }: { files: TextFile[]; onChange: (files: TextFile[]) => void }) {
  const reset = useRef<() => void>(null);
  async function add(chosen: File[]) {
    const read = await Promise.all(chosen.map(async (file) => ({ name: file.name, source: await file.text() })));
    onChange(read.reduce(withFile, files));
    // So that a corrected file of the same name is read again.
    reset.current?.();
  }
  return (
    <div className="stack" style={{ gap: 6 }}>
      {files.map((file, index) => (
        <div key={index} className="row">
          <TextInput
            className="grow"
            classNames={{ input: "mono" }}
            aria-label={t("File")}
            spellCheck={false}
            value={file.name}
            inputWrapperOrder={["input", "description"]}
            description={
              files.some((other) => other !== file && isNamesake(other, file)) && (
                <span className="warn">{t("Another file has this name. Add the folder, or remove one of them.")}</span>
              )
            }
            onChange={(event) => onChange(files.with(index, { ...file, name: event.target.value }))}
          />
          <IconCommand label={t("Remove")} icon={<X />} onClick={() => onChange(files.toSpliced(index, 1))} />
        </div>
      ))}
      <div>
        <FileButton multiple resetRef={reset} onChange={(chosen) => void perform(() => add(chosen))}>
          {(props) => (
            <Button {...props} variant="light" size="compact-sm" leftSection={<Plus />}>
              {t("Add files")}
            </Button>
          )}
        </FileButton>
      </div>
    </div>
  );
}
