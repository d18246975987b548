import { Upload } from "lucide-react";
import { useRef, useState } from "react";
import { sendFile, url } from "../../api/client";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { perform } from "../../ui/overlays";

/** The broker takes only plain names, while a browser saves a second download as `name (1).skein`. */
const plainName = (file: File) => file.name.replace(/[^\w.-]+/g, "_").replace(/^(?=[_.-])/, "upload");

export function UploadBackup() {
  const input = useRef<HTMLInputElement>(null);
  const [busy, setBusy] = useState(false);
  async function upload(file: File) {
    setBusy(true);
    const path = url`/data/files?filename=${plainName(file)}`;
    await perform(() => sendFile(path, file, "application/octet-stream"), t("Done"));
    setBusy(false);
  }
  return (
    <>
      <Command
        label={busy ? t("Uploading…") : t("Upload backup")}
        icon={<Upload />}
        disabled={busy}
        onClick={() => input.current?.click()}
      />
      <input
        hidden
        type="file"
        ref={input}
        onChange={({ target }) => {
          if (target.files?.[0]) void upload(target.files[0]);
          target.value = "";
        }}
      />
    </>
  );
}
