import { Button, FileButton, Textarea, type TextareaProps } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { useQuery } from "@tanstack/react-query";
import { Upload } from "lucide-react";
import { useRef } from "react";
import { send, type Schemas } from "../api/client";
import { canWrite } from "../api/session";
import { t } from "../locale/translate";
import { CertificateList } from "../ui/CertificateList";
import { notify } from "../ui/overlays";
import { readText } from "./text";

/** Sends only the certificates of the text, never a key. The audit log records each request. */
function Inspection({ text }: { text: string }) {
  const [pem] = useDebouncedValue(
    text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g)?.join("\n"),
    300,
  );
  const { data, error } = useQuery({
    queryKey: ["inspect", pem],
    queryFn: () => send<Schemas["CertificateInfo"][]>("POST", "/config/certificates/inspect", { pem }),
    enabled: pem !== undefined && canWrite(),
    staleTime: "static",
  });
  return <CertificateList certificates={data} error={error?.message} />;
}

/** A certificate or key: pasted, read from a local file, or named by its path on the broker's machine. */
export function PemInput({
  set,
  ...input
}: TextareaProps & { label: string; value: string; set: (text: string) => void }) {
  const reset = useRef<() => void>(null);
  async function load(file: File | null) {
    if (!file) return;
    const text = await readText(file).catch(() => "");
    reset.current?.();
    // MySQL ends its PEM files with a NUL byte.
    if (text.includes("-----BEGIN ")) set(text.replaceAll("\0", ""));
    else
      notify(
        t("This file is not PEM text in UTF-8. Save it as UTF-8, or convert DER and PKCS #12 with openssl."),
        true,
      );
  }
  return (
    <div className="pem stack wide">
      <Textarea
        {...input}
        classNames={{ input: "mono" }}
        spellCheck={false}
        autoComplete="off"
        resize="vertical"
        rows={2}
        placeholder={t("Paste PEM text, or enter a path on the broker's machine")}
      />
      <FileButton resetRef={reset} onChange={(file) => void load(file)}>
        {(props) => (
          <Button
            {...props}
            variant="subtle"
            size="compact-xs"
            leftSection={<Upload />}
            disabled={input.disabled}
            aria-label={`${t("Upload")}: ${input.label}`}
          >
            {t("Upload")}
          </Button>
        )}
      </FileButton>
      <Inspection text={input.value} />
    </div>
  );
}
