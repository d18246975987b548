import "./app/components.css";
import "./app/theme.css";
import "./app/layout.css";
import "./ui/ui.css";
import { createRoot } from "react-dom/client";
import { App } from "./app/App";
import { LOGO } from "./base";
import { loadLanguage } from "./locale/translate";
import { guardDrafts } from "./ui/unsaved";

document.querySelector("link[rel=icon]")?.setAttribute("href", LOGO);
guardDrafts();

void loadLanguage().then(() => {
  const root = document.getElementById("root");
  if (root) createRoot(root).render(<App />);
});
