import react from "@vitejs/plugin-react";
import { defineConfig } from "vitest/config";

// `npm run dev` forwards the API to this broker.
const broker = process.env.SKEIN_API ?? "http://127.0.0.1:18083";

// Libraries have chunks of their own, so that a change in a page leaves them byte for byte the same.
const libraries = {
  react: /node_modules\/(react|react-dom|scheduler|react-router|@tanstack|openapi-fetch)\//,
  mantine: /node_modules\/(@mantine|@floating-ui|lucide-react)\//,
  charts: /node_modules\/uplot\//,
  codemirror: /node_modules\/(@codemirror|@lezer)\//,
  canvas: /node_modules\/@xyflow\//,
};

export default defineConfig({
  plugins: [react()],
  build: {
    outDir: "../dist",
    emptyOutDir: true,
    assetsInlineLimit: 0,
    reportCompressedSize: false,
    license: { fileName: "assets/licenses.txt" },
    rolldownOptions: {
      preserveEntrySignatures: false,
      onwarn: (warning, warn) => warning.code !== "MODULE_LEVEL_DIRECTIVE" && warn(warning),
      output: {
        codeSplitting: {
          groups: Object.entries(libraries).map(([name, test], index) => ({ name, test, priority: 10 - index })),
        },
      },
    },
  },
  server: { proxy: { "/api/": { target: broker, changeOrigin: true, headers: { origin: broker } } } },
  test: { include: ["src/**/*.test.ts"], isolate: false },
});
