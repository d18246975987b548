/** How a watched packet is shown. */
import type { Schemas } from "../../api/client";
import { fromBase64, hex } from "../../ui/format";

type Packet = Schemas["SeenPacket"];

export const reasonCodes = ({ reason_codes = [] }: Packet) =>
  reason_codes.map((code) => `0x${code.toString(16).toUpperCase().padStart(2, "0")}`).join(", ");

export const payloadOf = ({ payload, payload_base64: binary, payload_size: size }: Packet) =>
  payload && (binary ? hex(fromBase64(binary)) : payload) + (size ? " …" : "");
