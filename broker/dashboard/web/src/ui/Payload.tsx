/** The start of a payload, for one line of a list. */
import { SegmentedControl } from "@mantine/core";
import { useState } from "react";
import { t } from "../locale/translate";
import { bytes, fromBase64, hex, indentJson, parseJson, payloadText, utf8 } from "./format";
import { CodeBlock } from "./layout";

export const payloadPreview = (base64: string) =>
  payloadText(fromBase64(base64.slice(0, 160)), base64.length > 160) + (base64.length > 160 ? " …" : "");

/** `size` is that of the whole payload, of which the broker may have sent only the start. */
export function Payload({ base64, size = 0 }: { base64: string; size?: number }) {
  const [chosen, choose] = useState("json");
  const payload = fromBase64(base64);
  const isTruncated = size > payload.length;
  const text = utf8(payload, isTruncated);
  const formats = [
    { value: "json", label: "JSON", disabled: parseJson(text) === undefined },
    { value: "text", label: t("Text"), disabled: text === undefined },
    { value: "hex", label: t("Hexadecimal") },
  ];
  const possible = formats.filter(({ disabled }) => !disabled).map(({ value }) => value);
  const format = possible.includes(chosen) ? chosen : possible[0];
  return (
    <>
      <div className="row">
        <SegmentedControl size="xs" data={formats} value={format} onChange={choose} />
        {isTruncated && (
          <span className="warn">
            {t("The first {part} of {size}", { part: bytes(payload.length), size: bytes(size) })}
          </span>
        )}
      </div>
      <CodeBlock>
        {format === "hex" || text === undefined ? hex(payload) : format === "json" ? indentJson(text) : text}
      </CodeBlock>
    </>
  );
}
