/** The codes of diagnoses and drops. The type check fails if the API has one that is missing here. */
import type { Schemas } from "../api/client";
import { time } from "../ui/format";
import type { Tone } from "../ui/layout";
import { t } from "./translate";

type Explanation = [title: string, advice: string];

const causes = (): Record<Schemas["TroubleCause"], Explanation> => ({
  queue_full: [
    t("Queue full"),
    t("Let the client consume faster, or raise mqtt.max_mqueue_len and mqtt.max_mqueue_bytes."),
  ],
  waiting_full: [t("Offline queues full"), t("End unused sessions, or raise store.max_waiting_bytes.")],
  expired: [t("Message expired"), t("The message expired in the client's queue.")],
  too_large: [t("Message too large"), t("The message exceeded the client's Maximum Packet Size.")],
  session_ended: [
    t("Session ended"),
    t("Queued messages were lost with the session. Check Clean Start and the session expiry."),
  ],
  connect_refused: [t("Connection refused"), t("Check its credentials, the bans and the connection limits.")],
  publish_denied: [t("Publish denied"), t("Test the topic under Authorization to see which rule decides.")],
  publish_unchecked: [
    t("ACL could not be checked"),
    t("An ACL source or a hook has failed, or all ACL sources are disabled."),
  ],
  publish_refused: [
    t("Disk or replicas unavailable"),
    t("Check the disk's free space and latency, and that the cluster's nodes are reachable."),
  ],
  limit_reached: [t("Limit reached"), t("A message or subscription was refused.")],
  subscribe_denied: [t("Subscribe denied"), t("Test the topic under Authorization to see which rule decides.")],
  subscribe_unchecked: [
    t("ACL could not be checked"),
    t("An ACL source or a hook has failed, or all ACL sources are disabled."),
  ],
  subscription_revoked: [t("Subscription revoked"), t("The ACL denies it. It delivers again once the ACL allows it.")],
  delivery_filtered: [t("Delivery filtered"), t("Test the topic under Authorization to see which rule decides.")],
  tcp_closed: [t("Connection lost"), t("The client or the network closed it without a DISCONNECT.")],
  keepalive_timeout: [
    t("Keep-alive timeout"),
    t("The client sent nothing for too long. Check its network and its Keep Alive."),
  ],
  send_timeout: [t("Send timeout"), t("The client read nothing for too long.")],
  slow_consumer: [t("Slow consumer"), t("Its queue did not drain within mqtt.slow_consumer_timeout.")],
  memory_limit: [t("Memory limit reached"), t("The client held too much memory near node.max_memory.")],
  takenover: [t("Session taken over"), t("Another connection used the same client ID. Give each device its own.")],
  kicked: [t("Kicked"), t("An operator disconnected the client.")],
  cluster_change: [
    t("Cluster change"),
    t("A node stopped or failed, or the session moved. The client only needs to reconnect."),
  ],
  frame_too_large: [t("Packet too large"), t("Send smaller packets, or raise mqtt.max_packet_size.")],
  limit_exceeded: [t("Limit reached"), t("The client was disconnected.")],
  not_authorized: [t("Not authorized"), t("The client attempted a denied operation, or may no longer be connected.")],
  acl_unavailable: [
    t("ACL could not be checked"),
    t("An ACL source or a hook has failed, or all ACL sources are disabled."),
  ],
  quota_exceeded: [
    t("Disk or replicas unavailable"),
    t("Check the disk's free space and latency, and that the cluster's nodes are reachable."),
  ],
  internal_error: [t("Internal error"), t("Please report it, with the broker's log.")],
  credentials_expired: [t("Credentials expired"), t("The client must connect again with new credentials.")],
  protocol_error: [t("Protocol error"), t("The client violated the MQTT protocol.")],
  throttled: [t("Input rate limited"), t("Reading from the client was paused.")],
  delivery_throttled: [t("Delivery rate limited"), t("Deliveries to the client were paused.")],
  ring_full: [t("Shard busy"), t("A message from the client had to wait.")],
  subscriber_slow: [t("Slow subscriber"), t("A message from the client had to wait.")],
  store_behind: [t("Store slow"), t("A message from the client had to wait.")],
  answers_not_taken: [t("Acknowledgements not read"), t("Reading from the client was paused.")],
});

const refusals = (): Record<number, string> => ({
  0x84: t("Unsupported protocol version"),
  0x85: t("Invalid client ID"),
  0x86: t("Bad username or password"),
  0x87: t("Not authorized"),
  0x88: t("Server unavailable"),
  0x89: t("Server busy"),
  0x8a: t("Banned"),
  0x8c: t("Bad authentication method"),
  0x97: t("Quota exceeded"),
  0x9f: t("Connection rate exceeded"),
});

export function describeTrouble({ cause, reason_code: code, limit, message }: Schemas["Trouble"]): Explanation {
  const [title, advice] = causes()[cause] ?? [cause, message];
  const reason = code && `${refusals()[code] ?? ""} (0x${code.toString(16).toUpperCase()})`;
  return [[title, reason, limit].filter(Boolean).join(" · "), advice];
}

/** Why a client's last connection ended; undefined while it is connected. */
export function describeDeparture({ reason, reason_message }: Schemas["Presence"]): Explanation | undefined {
  if (!reason) return undefined;
  const departures: Record<string, Explanation> = {
    ...causes(),
    normal: [t("Normal disconnect"), t("The client sent DISCONNECT.")],
    server_shutting_down: [t("Broker stopped"), t("The client has not reconnected since.")],
    evacuated: [t("Node drained"), t("The client has not reconnected since.")],
    unknown: [t("Unknown"), t("No reason was recorded, for example because the broker crashed.")],
  };
  return departures[reason] ?? [reason, reason_message ?? ""];
}

const facts = (args: Record<string, string>): Record<Schemas["ClientFactCode"], [Tone, string]> => ({
  no_session: ["bad", t("The client has not connected, or its session has ended. Nothing is queued for it.")],
  session_unknown: ["warn", t("No session was found on the nodes that answered.")],
  connected: ["good", t("Connected since {since}, from {peer} to {listener}.", args)],
  offline: ["warn", t("Offline since {since}. Delivery resumes when it reconnects.", args)],
  queued: ["muted", t("Queued messages: {queued}.", args)],
  queued_behind_inflight: [
    "warn",
    t(
      "Queued messages: {queued}. In flight and not yet acknowledged: {inflight} of at most {limit}. Check that the client acknowledges.",
      args,
    ),
  ],
  queue_full: ["bad", t("Its queue is full.")],
  no_subscriptions: ["bad", t("It has no subscription.")],
  no_matching_subscription: ["bad", t("None of its subscriptions ({subscriptions}) matches this topic.", args)],
  subscription_matches: ["good", t("Its subscription {filter} matches, with QoS {qos}.", args)],
});

const subscriptionNotes = (): Record<Schemas["SubscriptionNote"], string> => ({
  shared: t("It is shared, so another member may get the message."),
  no_local: t("No Local excludes the client's own messages."),
  not_queued_offline: t("Its messages are not queued while the client is offline."),
  queued_offline: t("Messages with QoS 1 or 2 are queued while the client is offline."),
});

export function describeFact({ code, args, notes, message }: Schemas["ClientFact"]): [Tone, string] {
  const [tone, text] = facts({ ...args, since: time(args.since) })[code] ?? ["muted", message];
  return [
    notes.some((note) => note !== "queued_offline") ? "warn" : tone,
    [text, ...notes.map((note) => subscriptionNotes()[note])].join(" "),
  ];
}

export function describeDrop(reason: Schemas["DropReason"]): Explanation {
  const known = causes();
  const drops: Record<Schemas["DropReason"], Explanation> = {
    ...known,
    revoked: known.subscription_revoked,
    no_subscribers: [
      t("No subscribers"),
      t(
        "No subscription matched. This includes messages that a rule filtered out or failed on. A rule on $events/message_dropped shows them all.",
      ),
    ],
    message_expired: [t("Expired before routing"), t("The message expired before it reached a queue.")],
    backlog_full: [t("Backlog full"), t("The queue of internal messages, such as wills, was full.")],
    refused: [t("Publish refused"), t("The ACL, a limit, a rule or a hook refused the message.")],
    no_local: ["No Local", t("No Local excludes the client's own messages.")],
    qos0_offline: [t("QoS 0 to an offline client"), t("Use QoS 1, or set mqtt.mqueue_store_qos0.")],
  };
  return drops[reason] ?? [reason, ""];
}
