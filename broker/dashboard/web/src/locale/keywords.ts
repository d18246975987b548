/** Labels for the keywords of the API. */
import { t } from "./translate";

const labels = () => ({
  allow: t("Allow"),
  auto: t("Deny if there is an ACL"),
  deny: t("Deny"),
  ignore: t("Ignore"),
  disconnect: t("Disconnect"),
  connect: t("Connect"),
  stay: t("Stay connected"),
  keep: t("Keep a subscription or will"),
  will: t("Set a will"),
  all: t("Publish and subscribe"),
  publish: t("Publish"),
  subscribe: t("Subscribe"),
  username: t("Username"),
  password: t("Password"),
  clientid: t("Client ID"),
  prefix: t("Prefix"),
  suffix: t("Suffix"),
  disable: t("Disabled"),
  viewer: t("Viewer"),
  publisher: t("Publisher"),
  administrator: t("Administrator"),
  text: t("Text"),
  hex: t("Hexadecimal"),
  hidden: t("Hidden"),
});

type Keyword = keyof ReturnType<typeof labels>;

export const keyword = (value: string) => labels()[value as Keyword] ?? value;

/** The options of a field. */
export const keywords = (...values: Keyword[]) => values.map((value) => ({ value, label: keyword(value) }));
