import type { Schemas } from "../api/client";
import { brokerText, language, t } from "./translate";

/** The type check fails if the API has a code that is missing here. */
const summaries = (): Record<Schemas["ErrorCode"], string> => ({
  ALREADY_EXISTS: t("It already exists"),
  API_KEY_NOT_ALLOW: t("Permission denied"),
  BAD_API_KEY_OR_SECRET: t("Invalid credentials"),
  BAD_REQUEST: t("Invalid input"),
  BAD_USERNAME_OR_PWD: t("Bad username or password"),
  CLIENTID_NOT_FOUND: t("Session not found"),
  CONFIRMATION_REQUIRED: t("Confirmation required"),
  EXCEED_LIMIT: t("Limit reached"),
  METHOD_NOT_ALLOWED: t("Operation not supported"),
  NOT_FOUND: t("Not found"),
  NOT_MATCH: t("No match"),
  NOT_QUEUED: t("Not queued"),
  NO_SUBSCRIBERS: t("No subscribers"),
  PRECONDITION_FAILED: t("Changed by someone else"),
  REPLY_TIMEOUT: t("No reply"),
  SERVICE_UNAVAILABLE: t("Server unavailable"),
  TOO_MANY_REQUESTS: t("Too many requests"),
  UNSUPPORTED_MEDIA_TYPE: t("Format not supported"),
  UPDATE_FAILED: t("Change refused"),
});

/** A message without a translation, such as that of a database, follows a summary in the user's language. */
export function describeError(code: Schemas["ErrorCode"] | undefined, message: string) {
  const text = brokerText(message);
  const summary = code && summaries()[code];
  return language() === "zh" && text === message && summary ? `${summary}：${message}` : text;
}
