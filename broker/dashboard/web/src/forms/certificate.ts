/** Reads the subject and expiry of X.509 certificates (RFC 5280, 4.1), for display only. */
import { fromBase64 } from "../ui/format";

export interface Certificate {
  subject: string;
  /** Unix milliseconds. */
  expires: number;
}

/** The attributes of a name, by the bytes of their object identifiers. */
const ATTRIBUTES: Record<string, string> = { "85,4,3": "CN", "85,4,6": "C", "85,4,10": "O", "85,4,11": "OU" };
const VERSION_TAG = 0xa0;

/** The contents of consecutive DER values, without a certificate's optional version. */
function values(bytes: Uint8Array = new Uint8Array()): Uint8Array[] {
  const found = [];
  while (bytes.length > 0) {
    const [tag, first = 0] = bytes;
    const start = 2 + Math.max(0, first - 128);
    const length = first < 128 ? first : bytes.subarray(2, start).reduce((sum, byte) => sum * 256 + byte, 0);
    if (start + length > bytes.length) throw new RangeError("truncated");
    if (tag !== VERSION_TAG) found.push(bytes.subarray(start, start + length));
    bytes = bytes.subarray(start + length);
  }
  return found;
}

function parse(base64: string): Certificate | undefined {
  const text = (bytes?: Uint8Array) => new TextDecoder().decode(bytes);
  try {
    const [, , , validity, name] = values(values(values(fromBase64(base64))[0])[0]);
    const subject = values(name)
      .flatMap((set) => values(set))
      .flatMap((pair) => {
        const [id, value] = values(pair);
        const attribute = ATTRIBUTES[String(id)];
        return attribute ? `${attribute}=${text(value)}` : [];
      });
    const end = text(values(validity)[1]);
    const century = end.length > 13 ? "" : end < "50" ? "20" : "19";
    const expires = Date.parse((century + end).replace(/^(....)(..)(..)(..)(..)/, "$1-$2-$3T$4:$5:"));
    return Number.isNaN(expires) ? undefined : { subject: subject.join(", "), expires };
  } catch {
    return undefined;
  }
}

/** The certificates in PEM text; undefined for each that is damaged. */
export const certificatesIn = (pem: string) =>
  [...pem.matchAll(/-----BEGIN CERTIFICATE-----([^-]*)/g)].map(([, base64 = ""]) => parse(base64));
