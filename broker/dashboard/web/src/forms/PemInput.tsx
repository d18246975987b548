import { Button, FileButton, Textarea, type TextareaProps } from "@mantine/core";
import { Upload } from "lucide-react";
import { useRef } from "react";
import { t } from "../locale/translate";
import { time } from "../ui/format";
import { notify } from "../ui/overlays";
import { certificatesIn } from "./certificate";
import { readText } from "./text";

/** A CA bundle may have hundreds. */
const SHOWN_MAX = 3;
/** The broker warns from the same time. */
const WARNING_MS = 14 * 86_400_000;

export function Certificates({ pem, max = SHOWN_MAX }: { pem: string; max?: number }) {
  return certificatesIn(pem)
    .slice(0, max)
    .map((certificate, index) => {
      if (!certificate)
        return (
          <div key={index} className="bad">
            {t("This certificate is damaged.")}
          </div>
        );
      const left = certificate.expires - Date.now();
      const facts = { subject: certificate.subject, date: time(certificate.expires).slice(0, 10) };
      return (
        <div key={index} className={left < 0 ? "bad" : left < WARNING_MS ? "warn" : undefined}>
          {left < 0 ? t("{subject}, expired on {date}", facts) : t("{subject}, valid until {date}", facts)}
        </div>
      );
    });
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
    if (text.includes("-----BEGIN ")) set(text);
    else notify(t("This file is not in PEM format. Convert DER and PKCS #12 with openssl."), true);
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
      <Certificates pem={input.value} />
    </div>
  );
}
