import { Link } from "react-router";
import { url } from "../../api/client";
import { useGet } from "../../api/queries";
import { canWrite } from "../../api/session";
import { t } from "../../locale/translate";
import { Add } from "../../ui/controls";
import { Card, Page } from "../../ui/layout";
import { Loaded } from "../../ui/states";
import { authenticators } from "./backends";
import { addEntry, Chain } from "./Chain";
import { authenticatorChain } from "./impact";
import { LoginTester } from "./testers";

export function Authenticators() {
  const chain = useGet("/authentication");
  const kind = authenticatorChain(chain.data);
  const add = () => addEntry(t("Add authenticator"), kind, authenticators());
  return (
    <Page
      title={t("Authentication")}
      about={t("Authenticators are asked from the top until one decides. Drag to reorder.")}
      actions={<Add label={t("Add authenticator")} disabled={!chain.data} onClick={add} />}
    >
      <Card flush>
        <Loaded query={chain}>
          {(entries) => (
            <Chain
              kind={kind}
              entries={entries}
              backends={authenticators()}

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
      {canWrite() && <LoginTester />}
    </Page>
  );
}
