/** Notes on the ACL rules that an earlier rule overrides. */
import type { Schemas } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Banner, Mono } from "../../ui/layout";

const PATH = "/authorization/shadowed_rules";

/** Further rules of the files are only counted. */
const SHOWN_MAX = 10;

const explain = ({ still_matches }: Schemas["ShadowedRule"], earlier: string) =>
  still_matches
    ? t(
        "The earlier rule ({earlier}) decides about these topics. This one only denies wider subscriptions, or clients that lack a placeholder's value.",
        { earlier },
      )
    : t("Never matches: the earlier rule ({earlier}) decides first.", { earlier });

/** The note on one rule of the built-in database. */
export function ShadowedRule({ kind, owner, index }: { kind: string; owner: Schemas["OwnRules"]; index: number }) {
  const query = { kind, name: owner.username ?? owner.clientid ?? undefined };
  const found = useGet(PATH, { query }, { enabled: index > 0 }).data?.find(({ rule }) => rule.line === index + 1);
  const earlier = found && owner.rules[found.by.line - 1];
  return earlier && <div className="warn">{explain(found, earlier.topic)}</div>;
}

const place = ({ file, line }: Schemas["RuleLocation"]) => `${file ?? ""}:${line}`;

export function ShadowedFileRules() {
  const all = useGet(PATH).data ?? [];
  if (all.length === 0) return null;
  return (
    <Banner tone="warn">
      <b>{t("Rules that an earlier rule overrides: {n}", { n: all.length })}</b>
      {all.slice(0, SHOWN_MAX).map((found, index) => (
        <div key={index}>
          <Mono>{`${place(found.rule)} ${found.topic ?? ""}`}</Mono> {explain(found, place(found.by))}
        </div>
      ))}
    </Banner>
  );
}
