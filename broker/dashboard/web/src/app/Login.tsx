import { Button } from "@mantine/core";
import { useLocation, useNavigate } from "react-router";
import { send, type Schemas } from "../api/client";
import { refresh, useDocument } from "../api/queries";
import { expired, session, setSession } from "../api/session";
import { LOGO } from "../base";
import { FieldError, type Field } from "../forms/fields";
import { Form } from "../forms/Form";
import { language, switchLanguage, t } from "../locale/translate";
import { Banner, CodeBlock } from "../ui/layout";
import { mayDiscard } from "../ui/unsaved";
import { SingleSignOn } from "./SingleSignOn";

/** The login form, or with `isSetup` the page of the one-time link. */
export function Login({ isSetup }: { isSetup: boolean }) {
  const navigate = useNavigate();
  const token = new URLSearchParams(useLocation().hash.slice(1)).get("token");
  const isNew = useDocument<{ required: boolean }>("/setup").data?.required;
  const isExpired = expired.useValue();
  // Set while a page with unsaved changes waits behind this form.
  const owner = isSetup ? undefined : session.get()?.username;
  const username = isSetup ? "admin" : owner;
  const fields: Field[] = [
    {
      name: "username",
      label: t("Username"),
      required: true,
      fixed: owner !== undefined,
      initial: username,
      autoFocus: !username,
    },
    {
      name: "password",
      label: t("Password"),
      kind: "password",
      required: true,
      wide: !isSetup,
      autoFocus: !!username,
      help: isSetup ? t("At least 8 characters.") : undefined,
    },
  ];
  if (isSetup) fields.push({ name: "repeated", label: t("Repeat the password"), kind: "password", required: true });

  async function submit({ repeated, ...login }: Schemas["Login"] & { repeated?: string }) {
    if (isSetup && repeated !== login.password) throw new FieldError("repeated", t("The passwords differ."));
    const pass = await send<Schemas["Pass"]>(
      "POST",
      isSetup ? "/setup" : "/login",
      isSetup ? { ...login, token } : login,
    );
    const tenant = pass.tenant ?? undefined;
    setSession({ token: pass.token, role: pass.role, tenant, version: pass.version, username: login.username });
    if (owner) void refresh();
    if (isSetup) await navigate("/", { replace: true });
  }

  return (
    <main className="login">
      <div className="card stack">
        <div className="brand" style={{ paddingBottom: 6 }}>
          <img src={LOGO} alt="" width={30} height={30} />
          Skein
          <Button
            ml="auto"
            variant="subtle"
            size="compact-sm"
            onClick={() => switchLanguage(language() === "en" ? "zh" : "en")}
          >
            {language() === "en" ? "中文" : "English"}
          </Button>
        </div>
        <h1>{isSetup ? t("Create the administrator") : t("Log in")}</h1>
        {isExpired && (
          <Banner tone="warn">
            {owner
              ? t("The login has expired. Log in again to continue with your unsaved changes.")
              : t("The login has expired.")}
          </Banner>
        )}
        <Form
          key={String(isSetup)}
          single
          fields={fields}
          submit={submit}
          verb={isSetup ? t("Create and log in") : t("Log in")}
        />
        {!isSetup && <SingleSignOn />}
        {owner && (
          <Button variant="default" onClick={() => mayDiscard() && setSession(null)}>
            {t("Log out")}
          </Button>
        )}
        {!isSetup && (
          <>
            <p className="muted">
              {isNew
                ? t("There is no administrator yet. This command prints a one-time link that creates one:")
                : t("Forgot the password? This command prints a one-time link:")}
            </p>
            <CodeBlock>skein dashboard login</CodeBlock>
          </>
        )}
      </div>
    </main>
  );
}
