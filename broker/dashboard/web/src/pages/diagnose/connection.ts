/** The connection of the MQTT client. It outlives its page, and ends with the login. */
import type { MqttClient } from "mqtt";
import { session } from "../../api/session";
import { BASE_PATH } from "../../base";
import { t } from "../../locale/translate";
import { payloadText } from "../../ui/format";
import { createStore } from "../../ui/store";
import { RECENT_MAX } from "./recent";

export type QoS = 0 | 1 | 2;
export interface Message {
  at: number;
  isSent: boolean;
  topic: string;
  qos: QoS;
  payload: string;
}

/** Without an `address`, the client connects through the API; without credentials too, it uses the dashboard's login. */
interface Login {
  address?: string;
  clientId?: string;
  username?: string;
  password?: string;
}

const SHOWN_BYTES = 4096;
const DRAW_INTERVAL = 250;

export const connection = createStore<MqttClient | undefined>(undefined);
export const filters = createStore<string[]>([]);
export const messages = createStore<Message[]>([]);
/** Why the last connection ended, unless the user ended it. */
export const failure = createStore("");

let recent = messages.get();

export function record(message: Message) {
  if (recent === messages.get()) setTimeout(() => messages.set(recent), DRAW_INTERVAL);
  recent = [message, ...recent].slice(0, RECENT_MAX);
}

function openThroughApi(address: string) {
  const token = new TextEncoder().encode(session.get()?.token);
  const digits = Array.from(token, (byte) => byte.toString(16).padStart(2, "0"));
  return new WebSocket(address, ["mqtt", `bearer.${digits.join("")}`]);
}

export async function connect({ address, ...login }: Login) {
  const user = session.get()?.username;
  const { default: mqtt } = await import("mqtt");
  const asDevice = Boolean(login.username ?? login.password);
  const own = `${location.origin.replace("http", "ws")}${BASE_PATH}/api/v5/mqtt/client?as_device=${asDevice}`;
  const client = await mqtt
    .connectAsync(
      address ?? own,
      {
        ...login,
        protocolVersion: 5,
        reconnectPeriod: 0,
        // The Content Security Policy allows no worker for timers, and a hidden tab runs its own only once a minute.
        timerVariant: "native",
        keepalive: 300,
        createWebsocket: address ? undefined : () => openThroughApi(own),
      },
      false,
    )
    .catch((error: unknown) => {
      if (error instanceof Error && "code" in error) throw error;
      throw new Error(t("The WebSocket did not open. A proxy must pass on the header Upgrade."));
    });
  disconnect();
  let reason = t("The connection was closed.");
  const endWithLogin = () => {
    if (session.get()?.username === user) return;
    disconnect();
    messages.set((recent = []));
    unfollow();
  };
  const unfollow = session.subscribe(endWithLogin);
  client.on("message", (topic, payload: Uint8Array, { qos }) => {
    if (connection.get() === client)
      record({ at: Date.now(), isSent: false, topic, qos, payload: payloadText(payload).slice(0, SHOWN_BYTES) });
  });
  client.on("disconnect", ({ reasonCode = 0 }) => (reason += ` (0x${reasonCode.toString(16).toUpperCase()})`));
  client.on("close", () => {
    if (connection.get() !== client) return;
    disconnect();
    failure.set(reason);
  });
  connection.set(client);
  endWithLogin();
}

export function disconnect() {
  const client = connection.get();
  connection.set(undefined);
  filters.set([]);
  failure.set("");
  client?.end();
}
