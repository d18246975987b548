import { Button, Modal, useComputedColorScheme, useMantineColorScheme } from "@mantine/core";
import { CircleUser, Menu, Moon, Sun, X } from "lucide-react";
import { Component, Suspense, useState, type ReactNode } from "react";
import { Link, Navigate, NavLink, Route, Routes, useLocation } from "react-router";
import { api } from "../api/client";
import { expired, isOperator, isSsoUser, setSession, type Session } from "../api/session";
import { LOGO } from "../base";
import { language, switchLanguage, t } from "../locale/translate";
import { changePassword } from "../pages/manage/password";
import { Page } from "../ui/layout";
import { openDialog, Overlays } from "../ui/overlays";
import { Empty, Failure, Loading } from "../ui/states";
import { mayDiscard } from "../ui/unsaved";
import { Login } from "./Login";
import { Notices } from "./Notices";
import { menu, routes } from "./routes";

/** Keeps the menu usable when a page fails, as when an upgrade has replaced its script. */
class Boundary extends Component<{ children: ReactNode }, { error?: Error }> {
  state: { error?: Error } = {};
  static getDerivedStateFromError = (error: Error) => ({ error });
  render() {
    return this.state.error ? (
      <Failure error={this.state.error} retry={() => location.reload()} />
    ) : (
      this.props.children
    );
  }
}

function Account({ user }: { user: Session }) {
  // Otherwise Mantine adds a style element, which the Content Security Policy forbids.
  const { setColorScheme } = useMantineColorScheme({ keepTransitions: true });
  const isDark = useComputedColorScheme() === "dark";
  const logOut = () =>
    mayDiscard() &&
    void api
      .POST("/logout")
      .catch(() => null)
      .then(() => setSession(null));
  // A dropdown menu would add a positioning library to the first page.
  const openAccount = () =>
    openDialog(
      user.username,
      <>
        {!isSsoUser(user.username) && isOperator() && (
          <Button variant="default" onClick={() => changePassword(user.username)}>
            {t("Change password")}
          </Button>
        )}
        <Button onClick={logOut}>{t("Log out")}</Button>
      </>,
      320,
    );
  return (
    <footer>
      <button onClick={openAccount}>
        <CircleUser />
        <span className="clip">{user.username}</span>
      </button>
      <button onClick={() => switchLanguage(language() === "en" ? "zh" : "en")}>
        {language() === "en" ? "中文" : "EN"}
      </button>
      <button
        aria-label={isDark ? t("Light theme") : t("Dark theme")}
        onClick={() => setColorScheme(isDark ? "light" : "dark")}
      >
        {isDark ? <Sun /> : <Moon />}
      </button>
    </footer>
  );
}

export function Shell({ user }: { user: Session }) {
  const { pathname } = useLocation();
  const isExpired = expired.useValue();
  // Only a narrow window collapses the menu.
  const [isExpanded, setExpanded] = useState(false);
  const section = `/${pathname.split("/")[1] ?? ""}`;
  return (
    <div className="shell" inert={isExpired}>
      <a className="skip" href="#content">
        {t("Skip to content")}
      </a>
      <aside className={isExpanded ? "sidebar expanded" : "sidebar"}>
        <div className="brand">
          <img src={LOGO} alt="" width={28} height={28} />
          Skein<small>{user.version}</small>
          <button className="menu" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            {isExpanded ? <X /> : <Menu />}
            {t("Menu")}
          </button>
        </div>
        <nav>
          {menu().map(({ title, Icon, pages }) => {
            const isOpen = section in pages;
            return (
              <div key={title}>
                <Link to={Object.keys(pages)[0] ?? "/"} className={isOpen ? "open" : undefined}>
                  <Icon />
                  {title}
                </Link>
                {isOpen && (
                  <div className="pages">
                    {Object.entries(pages).map(([path, name]) => (
                      <NavLink key={path} to={path} onClick={() => setExpanded(false)}>
                        {name}
                      </NavLink>
                    ))}
                  </div>
                )}
              </div>
            );
          })}
        </nav>
        <Account user={user} />
      </aside>
      <main id="content">
        {isOperator() ? (
          <Notices />
        ) : (
          !menu().some(({ pages }) => section in pages) && <Navigate to="/clients" replace />
        )}
        <Boundary key={pathname}>
          <Suspense fallback={<Loading />}>
            <Routes>
              {Object.entries(routes).map(([path, View]) => (
                <Route key={path} path={path} element={<View />} />
              ))}
              <Route
                path="*"
                element={
                  <Page title={t("Page not found")}>
                    <Empty>{t("There is no page at this address.")}</Empty>
                  </Page>
                }
              />
            </Routes>
          </Suspense>
        </Boundary>
      </main>
      <Overlays />
      {isExpired && (
        <Modal.Root className="nokey" opened fullScreen zIndex={600} lockScroll={false} onClose={() => null}>
          <Modal.Content aria-label={t("Log in")}>
            <Login isSetup={false} />
          </Modal.Content>
        </Modal.Root>
      )}
    </div>
  );
}
