import { t } from "./translate";

const titles = (): Record<string, string> => ({
  queue_full: t("Queue full"),
  waiting_full: t("Offline queues full"),
  expired: t("Message expired"),
  too_large: t("Message too large"),
  session_ended: t("Session ended"),
  connect_refused: t("Connection refused"),
  publish_denied: t("Publish denied"),
  publish_refused: t("Disk slow or full"),
  limit_reached: t("Limit reached"),
  subscribe_denied: t("Subscribe denied"),
  subscription_revoked: t("Subscription revoked"),
  tcp_closed: t("Connection lost"),
  keepalive_timeout: t("Keep-alive timeout"),
  send_timeout: t("Send timeout"),
  slow_consumer: t("Slow consumer"),
  memory_limit: t("Memory limit reached"),
  takenover: t("Session taken over"),
  kicked: t("Kicked"),
  frame_too_large: t("Packet too large"),
  limit_exceeded: t("Limit reached"),
  not_authorized: t("Not authorized"),
  quota_exceeded: t("Disk slow or full"),
  internal_error: t("Internal error"),
  protocol_error: t("Protocol error"),
  throttled: t("Input rate limited"),
  delivery_throttled: t("Delivery rate limited"),
  ring_full: t("Shard busy"),
  subscriber_slow: t("Slow subscriber"),
  store_behind: t("Store slow"),
  answers_not_taken: t("Acknowledgements not read"),
});

/** The title of a cause in a client's diagnosis. */
export const causeTitle = (cause: string) => titles()[cause] ?? cause;
