import { BASE_PATH } from "../base";
import { createStore } from "../ui/store";
import { hasDraft } from "../ui/unsaved";

export interface Session {
  token: string;
  username: string;
  role: string;
  /** The tenant that the key of this login is confined to. */
  tenant?: string;
  version: string;
}

// Brokers behind one proxy share an origin, but not their logins.
const STORAGE_KEY = `skein.session${BASE_PATH}`;

function stored(): Session | null {
  try {
    return JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "null") as Session | null;
  } catch {
    return null;
  }
}

export const session = createStore(stored());

/** Whether the broker has refused the token of the last login. */
export const expired = createStore(false);

export function setSession(next: Session | null) {
  if (next) localStorage.setItem(STORAGE_KEY, JSON.stringify(next));
  else localStorage.removeItem(STORAGE_KEY);
  session.set(next);
  expired.set(false);
}

/** With unsaved changes the page stays mounted, behind a login form for the same user. */
export function expireSession() {
  // Another tab may have logged in again.
  if (stored()?.token === session.get()?.token) localStorage.removeItem(STORAGE_KEY);
  if (!hasDraft()) session.set(null);
  expired.set(true);
}

/** Whether the identity provider, and not the broker, has the password and the role of this user. */
export const isSsoUser = (username: string) => username.startsWith("sso:");

/** Whether the user may change anything. A viewer is shown no control that would be refused. */
export const canWrite = () => session.get()?.role === "administrator";

/** Whether the login reaches the whole broker. A tenant is shown no page that would be refused. */
export const isOperator = () => !session.get()?.tenant;
