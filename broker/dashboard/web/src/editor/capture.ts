/** Turns a watched packet into the input of a rule's test. */
import { send, url, type Json, type Schemas } from "../api/client";
import { t } from "../locale/translate";
import { bytes } from "../ui/format";

/** What fits into a request beside the statement. */
export const CAPTURE_BYTES = 512 * 1024;

/** Throws if the broker has cut the payload. Below `CAPTURE_BYTES`, it does that only because of the user's role. */
export function capturedMessage(packet: Schemas["SeenPacket"]): Json {
  const { topic, clientid, qos, retain = false, dup = false, peername, payload, payload_base64, payload_size } = packet;
  const peerhost = peername?.replace(/^\[?(.*?)\]?:\d+$/, "$1");
  const columns = { topic, clientid, qos, flags: { retain, dup }, peername, peerhost };
  if (!payload_size) return { ...columns, ...(payload_base64 ? { payload_base64 } : { payload }) };
  const size = bytes(payload_size);
  throw new Error(
    payload_size > CAPTURE_BYTES
      ? t("The message is too large for a test: {size}.", { size })
      : t("The message has {size}. Only an administrator can capture more than its beginning.", { size }),
  );
}

/** The columns that a packet does not carry. Undefined if the client has left, or cannot be read. */
export const publisherColumns = (clientid = "") =>
  send<Json>("GET", url`/clients/${clientid}`).then(
    ({ username = "", client_attrs }) => ({ username, client_attrs }),
    () => undefined,
  );
