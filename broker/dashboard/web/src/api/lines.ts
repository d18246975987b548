import { readJson } from "../ui/json";
import { stream } from "./client";

/** Reads a response of JSON lines, and hands over each batch as it arrives. */
export async function readLines<T>(path: string, signal: AbortSignal, take: (items: T[]) => void) {
  const reader = (await stream(path, signal)).body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader?.read(); part && !part.done; part = await reader?.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    take(lines.filter((line) => line.trim()).map((line) => readJson(line) as T));
  }
}
