import { t } from "./translate";

const titles = (): Record<string, string> => ({
  high_cpu_usage: t("High CPU usage"),
  high_system_memory_usage: t("High system memory usage"),
  high_process_memory_usage: t("High process memory usage"),
  too_many_open_files: t("Too many open files"),
  store_damaged: t("Store damaged"),
  store_nearly_full: t("Store nearly full"),
  store_full: t("Store full"),
  store_failed: t("Store failed"),
  store_slow: t("Store slow"),
  shard_silent: t("Shard not responding"),
  shard_overloaded: t("Shard overloaded"),
  ring_full: t("Shard busy"),
  messages_dropped: t("Messages dropped"),
  memory_limit: t("Memory limit reached"),
  queue_full: t("Queue full"),
  clients_congested: t("Clients congested"),
  waiting_full: t("Offline queues full"),
  backend_down: t("Backend down"),
  connector: t("Connector disconnected"),
  action: t("Action failing"),
  source: t("Source disconnected"),
  plugin: t("Plugin failing"),
  exhook: t("ExHook server unreachable"),
  dead_letters: t("Dead-letter queue at its limit"),
  action_buffer: t("Action buffer nearly full"),
  config_not_applied: t("Configuration not applied"),
  config_not_shared: t("Configuration not shared"),
  node_down: t("Node unreachable"),
  certificate_expires: t("Certificate expiring"),
});

/** The title of an alarm such as `node_down/b` or `action:http:hook`. */
export function alarmTitle(name: string) {
  const [code = "", subject] = name.split(/[:/](.*)/);
  const title = titles()[code] ?? code;
  return subject ? `${title}: ${subject}` : title;
}
