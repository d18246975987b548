import "./app/components.css";
import "./app/theme.css";
import "./app/layout.css";
import "./ui/ui.css";
import { createRoot } from "react-dom/client";
import { App } from "./app/App";
import { loadLanguage } from "./locale/translate";

void loadLanguage().then(() => {
  const root = document.getElementById("root");
  if (root) createRoot(root).render(<App />);
});
