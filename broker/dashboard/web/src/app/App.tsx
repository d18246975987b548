import { MantineProvider } from "@mantine/core";
import { QueryClientProvider } from "@tanstack/react-query";
import { useEffect } from "react";
import { BrowserRouter, useLocation } from "react-router";
import { queries } from "../api/queries";
import { session } from "../api/session";
import { BASE_PATH } from "../base";
import { Login } from "./Login";
import { Shell } from "./Shell";
import { CALLBACK_PATH } from "./SingleSignOn";

function Entrance() {
  const user = session.useValue();
  const { pathname } = useLocation();
  const isSetup = pathname === "/setup";
  // The next user must not see what this one has loaded.
  useEffect(() => {
    if (!user) queries.removeQueries({ type: "inactive" });
  }, [user]);
  return user && !isSetup && pathname !== CALLBACK_PATH ? <Shell user={user} /> : <Login isSetup={isSetup} />;
}

export function App() {
  return (
    <MantineProvider defaultColorScheme="auto" withCssVariables={false} withGlobalClasses={false}>
      <QueryClientProvider client={queries}>
        {/* Filters keep their text in the address, and an input cannot wait for a transition. */}
        <BrowserRouter basename={`${BASE_PATH}/`} useTransitions={false}>
          <Entrance />
        </BrowserRouter>
      </QueryClientProvider>
    </MantineProvider>
  );
}
