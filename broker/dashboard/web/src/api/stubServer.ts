/** For unit tests: logs in, and lets a function answer all requests until the test ends. */
import { onTestFinished, vi } from "vitest";
import { session } from "./session";

export function stubServer(serve: (request: Request) => Promise<Response>) {
  // A browser resolves a path against the page's address.
  vi.stubGlobal(
    "Request",
    class extends Request {
      constructor(path: string, init: RequestInit) {
        super(new URL(path, "http://broker"), init);
      }
    },
  );
  vi.stubGlobal("fetch", serve);
  session.set({ token: "t", username: "u", role: "administrator", version: "" });
  onTestFinished(() => {
    vi.unstubAllGlobals();
    session.set(null);
  });
}
