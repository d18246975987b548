import { defineConfig } from "@playwright/test";
import { existsSync } from "node:fs";

const browsers = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];

export default defineConfig({
  testDir: "browser",
  workers: 1,
  forbidOnly: true,
  reporter: "list",
  // Limits for a test that hangs, on a machine that is busy with other work.
  timeout: 300_000,
  expect: { timeout: 30_000 },
  use: {
    actionTimeout: 30_000,
    locale: "en-US",
    viewport: { width: 1360, height: 850 },
    contextOptions: { reducedMotion: "reduce" },
    screenshot: "only-on-failure",
    launchOptions: { executablePath: process.env.CHROMIUM ?? browsers.find((path) => existsSync(path)) },
  },
});
