/** The browser's half of single sign-on. It keeps the `state` and the PKCE verifier while it is at the identity provider. */
import { Button } from "@mantine/core";
import { useEffect, useState } from "react";
import { useLocation, useNavigate } from "react-router";
import { messageOf, send, type Schemas } from "../api/client";
import { useDocument } from "../api/queries";
import { setSession } from "../api/session";
import { t } from "../locale/translate";
import { Banner } from "../ui/layout";
import { mayDiscard } from "../ui/unsaved";

const STORAGE_KEY = "skein.sso";

/** `page` is where the user wanted to go. */
type Pending = Schemas["SsoRequest"] & { page: string };

/** The page to which the identity provider redirects. */
export const CALLBACK_PATH = "/sso";

/** Logs in with the parameters of that redirect, and returns the page to open. */
async function finish(query: URLSearchParams) {
  const pending = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null") as Pending | null;
  sessionStorage.removeItem(STORAGE_KEY);
  if (!pending || pending.state !== query.get("state"))
    throw new Error(t("This login was not started in this tab, at this address. Try again."));
  const [code, reason] = [query.get("code"), query.get("error_description") ?? query.get("error") ?? ""];
  if (!code) throw new Error(t("The identity provider has refused the login: {reason}", { reason }));
  const body = { code, verifier: pending.verifier };
  const { token, role, version } = await send<Schemas["Pass"]>("POST", "/sso/callback", body);
  const headers = { Authorization: `Bearer ${token}` };
  const { username } = await send<Schemas["CurrentUser"]>("GET", "/current_user", undefined, headers);
  setSession({ token, role, version, username });
  return pending.page;
}

export function SingleSignOn() {
  const navigate = useNavigate();
  const { pathname, search } = useLocation();
  const isEnabled = useDocument<Schemas["SsoState"]>("/sso").data?.enable;
  const isCallback = pathname === CALLBACK_PATH;
  const [isWaiting, setWaiting] = useState(false);
  const [error, setError] = useState<string>();

  useEffect(() => {
    if (!isCallback) return;
    const failed = (error: unknown) => {
      setError(messageOf(error));
      return "/";
    };
    void finish(new URLSearchParams(search))
      .catch(failed)
      .then((page) => navigate(page, { replace: true }));
  }, [isCallback, search, navigate]);

  async function begin() {
    setWaiting(true);
    setError(undefined);
    try {
      const request = await send<Schemas["SsoRequest"]>("POST", "/sso/login");
      sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ ...request, page: pathname + search }));
      location.assign(request.url);
    } catch (error) {
      setError(messageOf(error));
    }
    setWaiting(false);
  }

  return (
    <>
      {isEnabled && (
        <Button variant="default" loading={isWaiting || isCallback} onClick={() => mayDiscard() && void begin()}>
          {t("Log in with single sign-on")}
        </Button>
      )}
      {error && <Banner tone="bad">{error}</Banner>}
    </>
  );
}
