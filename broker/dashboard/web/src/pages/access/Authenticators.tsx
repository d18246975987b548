import { Link } from "react-router";
import { url } from "../../api/client";
import { useGet } from "../../api/queries";
import { t } from "../../locale/translate";
import { Add } from "../../ui/controls";
import { Card, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { authenticators } from "./backends";
import { addEntry, Chain, enabledIn } from "./Chain";
import { authenticationImpact } from "./impact";

export function Authenticators() {
  const chain = useGet("/authentication");
  const enabled = enabledIn(chain.data ?? []);
  const add = () =>
    addEntry(t("Add authenticator"), "/authentication", authenticators(), {
      intro: t("From now on, a client that no authenticator knows is refused."),
      impact: () => authenticationImpact(enabled, enabled + 1),
    });
  return (
    <Page
      title={t("Authentication")}
      about={t("Authenticators are asked from the top until one decides. Drag to reorder.")}
      actions={<Add label={t("Add authenticator")} onClick={add} />}
    >
      <Card flush>
        <Loaded query={chain}>
          {(entries) => (
            <Chain
              path="/authentication"
              entries={entries}
              backends={authenticators()}
              orderKey="id"
              impact={authenticationImpact}
              counters={{ success: t("Allowed"), failed: t("Denied"), nomatch: t("No match") }}
              empty={t("There is no authenticator. By default, only listeners on loopback accept anonymous clients.")}
              link={(entry) =>
                entry.backend === "built_in_database" && (
                  <Link to={url`/authentication/users?id=${entry.id}`}>{t("Users")}</Link>
                )
              }
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
