import type { Schemas } from "../api/client";
import { bytes } from "../ui/format";
import { refusalTitle } from "./refusals";
import { t } from "./translate";

type Alarm = Schemas["Alarm"];

function failureRate({ cause = "", reason, ...counts }: Alarm["args"]) {
  const causes: Record<string, string> = {
    action_failed: t("An action failed"),
    buffer_full: t("The buffer is full"),
    expired: t("The message expired"),
    invalid: t("The message is invalid"),
    node_unreachable: t("Node unreachable"),
    other: t("A limit, a rule or a hook"),
    queue_full: t("Queue full"),
    rejected: t("The message is rejected"),
    revoked: t("Subscription revoked"),
    sql_error: t("SQL error"),
    store: t("The store does not keep up"),
    too_large: t("The message is too large"),
    waiting_full: t("Offline queues full"),
  };
  const values = { ...counts, cause: causes[cause] ?? refusalTitle(cause) ?? cause };
  const text = t("{failed} of {attempts} failed ({percent}%). Top reason: {cause}.", values);
  return reason ? `${text} ${t("Example: {reason}", { reason })}` : text;
}

/** Why a node is not ready. A newer node may report a cause that is unknown here. */
export function describeNotReady(code = "") {
  const causes: Record<string, string> = {
    starting: t("The node is starting, catching up or stopping."),
    joining: t("The node is copying the cluster's users, ACL rules and bans."),
    draining: t("The node is being drained"),
    no_majority: t(
      "No majority: persistent clients are refused. Bring the other core nodes back, or run skein cluster recover if they are lost.",
    ),
    partitions_unavailable: t("Partitions have too few live replicas. Bring the failed nodes back, or remove them."),
    store_failed: t("The store cannot write. Check the disk and the log."),
    store_stalled: t("The disk hangs or is too slow. Check the disk."),
    map_stalled: t("The node cannot follow the partition map. Check its disk and its log."),
    commits_stalled: t("The node cannot commit. Check its network and its disk."),
    wrong_clock: t("The clock differs from that of the other nodes. Synchronize it."),
    cut_off: t("The node cannot reach all other nodes. Check the network and the firewall."),
  };
  return causes[code];
}

/** The type check fails if the API has a code that is missing here. */
const texts = (args: Alarm["args"]): Record<Exclude<Schemas["AlarmCode"], "other">, [string, string | undefined]> => ({
  high_cpu_usage: [t("High host CPU usage"), t("Usage is {usage}%; the threshold is {limit}%.", args)],
  high_system_memory_usage: [t("High system memory usage"), t("Usage is {usage}%; the threshold is {limit}%.", args)],
  high_process_memory_usage: [t("High process memory usage"), t("Usage is {usage}%; the threshold is {limit}%.", args)],
  too_many_open_files: [t("Too many open files"), t("Usage is {usage}%; the threshold is {limit}%.", args)],
  store_damaged: [t("Store damaged"), t("Damaged data was found. Incidents: {incidents}.", args)],
  store_nearly_full: [t("Store nearly full"), t("Free disk space: {free}.", { free: bytes(Number(args.free_bytes)) })],
  store_full: [t("Store full"), t("Consume, purge or delete messages, or add disk space.")],
  store_failed: [t("Store failed"), t("The store cannot write. Check the disk and the log.")],
  store_slow: [t("Store slow"), t("A commit takes up to {latency_ms} ms.", args)],
  shard_silent: [t("Shard not responding"), t("Its clients may not be served.")],
  shard_overloaded: [t("Shard overloaded"), t("Refused connections: {refused}.", args)],
  ring_full: [t("Shard busy"), t("Messages waited for another shard. Occurrences: {times}.", args)],
  messages_dropped: [t("Messages dropped"), t("Dropped messages: {messages}.", args)],
  group_messages_dropped: [
    t("Shared subscription without members"),
    t("Its messages reach no subscriber. To keep them, declare a queue with the group's name and filter."),
  ],
  memory_limit: [
    t("Memory limit reached"),
    t("Memory use is near node.max_memory. Refused requests: {refused}.", args),
  ],
  mq_dead_letters: [t("Queue has dead letters"), t("Correct the cause, then replay or purge the dead letters.")],
  mq_full: [t("Queue refuses publishers"), t("Add consumers, or raise the queue's limits.")],
  queue_full: [t("Queue full"), t("A session's queue overflowed. Occurrences: {times}.", args)],
  clients_congested: [t("Clients congested"), t("Clients that read too slowly: {clients}.", args)],
  waiting_full: [
    t("Offline queues full"),
    t("The queues on disk reached store.max_waiting_bytes. Occurrences: {times}.", args),
  ],
  backend_down: [t("Backend down"), t("Clients that need this backend cannot be checked.")],
  connector: [t("Connector disconnected"), args.reason],
  action: [t("Action disconnected"), args.reason],
  source: [t("Source disconnected"), args.reason],
  plugin: [t("Plugin failing"), args.reason],
  exhook: [t("ExHook server unreachable"), args.reason],
  dead_letters: [t("Dead letters"), t("Correct the cause, then replay or purge the dead letters.")],
  action_buffer: [t("Action buffer nearly full"), t("The target does not keep up with the messages.")],
  exhook_unfiltered: [t("Messages pass unfiltered"), t("Calls of the ExHook server fail, so messages bypass it.")],
  access_config_overridden: [
    t("Access control overridden"),
    t("Settings lists the values of the file that are not in force."),
  ],
  copy_unconfirmed: [
    t("Unconfirmed copy"),
    t("Outside systems are on hold. If this copy replaces the original broker, run skein data confirm."),
  ],
  config_not_applied: [t("Configuration not applied"), args.reason],
  stream_conflict: [t("Declaration not in force"), t("An immutable field differs from the stored one.")],
  stream_deletion_pending: [t("Deletion pending"), t("A configuration change deletes messages within 24 hours.")],
  config_differs: [t("Access settings differ"), args.reason],
  config_not_shared: [t("Configuration not shared"), t("This node has settings that the cluster does not have.")],
  connects_failing: [t("Clients cannot connect"), failureRate(args)],
  publishes_denied: [t("Publishes denied"), failureRate(args)],
  publishes_failing: [t("Publishes fail"), failureRate(args)],
  deliveries_failing: [t("Deliveries fail"), failureRate(args)],
  rule_failing: [t("Rule failing"), failureRate(args)],
  action_failing: [t("Messages of an action fail"), failureRate(args)],
  node_not_ready: [t("Node not ready"), describeNotReady(args.subject)],
  store_rolled_back: [
    t("Store rolled back"),
    t("The node started with outdated data, and catches up by itself. Check whether its disk loses writes."),
  ],
  node_down: [t("Node unreachable"), t("Check the node and the network to it.")],
  partitions_unavailable: [
    t("Partitions out of service"),
    t("{partitions} of {count} partitions are out of service. Start the missing nodes.", args),
  ],
  too_few_racks: [t("Too few racks"), t("Copies share a rack. Spread the nodes over {replicas} racks.", args)],
  partitions_under_replicated: [
    t("Partitions under-replicated"),
    args.in_sync &&
      t("{partitions} partitions lack a copy. Each has at least {in_sync} of {replicas} copies in sync.", args),
  ],
  certificate_expires: [
    t("Certificate expiring"),
    Number(args.hours_left) > 0
      ? t("Hours until it expires: {hours_left}.", args)
      : t("It has expired, or will within an hour."),
  ],
  crl_expires: [
    t("CRL expiring"),
    Number(args.hours_left) > 0
      ? t("Hours until it expires: {hours_left}.", args)
      : t("It has expired, or will within an hour."),
  ],
  file_changed: [t("File changed"), t("Reload the configuration to apply {reason}.", args)],
  file_unusable: [t("File unusable"), args.reason],
  subscriptions_revoked: [
    t("Subscription revoked"),
    t("Subscriptions that a change of the ACL has revoked: {subscriptions}.", args),
  ],
});

export function describeAlarm({ code, args, name, message }: Alarm) {
  // A node of another version may send an unknown code, or none.
  const [title, text = message] = (code !== "other" && args && texts(args)[code]) || [name, message];
  return { title: args?.subject && title !== name ? `${title}: ${args.subject}` : title, text };
}
