import { createStore } from "../ui/store";

export interface Session {
  token: string;
  username: string;
  role: string;
  version: string;
}

const STORAGE_KEY = "skein.session";

function stored(): Session | null {
  try {
    return JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "null") as Session | null;
  } catch {
    return null;
  }
}

export const session = createStore(stored());

export function setSession(next: Session | null) {
  if (next) localStorage.setItem(STORAGE_KEY, JSON.stringify(next));
  else localStorage.removeItem(STORAGE_KEY);
  session.set(next);
}

/** Whether the user may change anything. A viewer is shown no control that would be refused. */
export const canWrite = () => session.get()?.role === "administrator";
