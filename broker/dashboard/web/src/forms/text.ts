import { t } from "../locale/translate";

/** Decodes a file as the broker does: UTF-8, or UTF-16 with a byte order mark. `Blob.text` would replace invalid bytes. */
export async function readText(file: Blob): Promise<string> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()] ?? "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(t("This file is not UTF-8 text. Save it as UTF-8, and choose it again."));
  }
}
