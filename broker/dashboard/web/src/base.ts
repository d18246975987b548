const script = import.meta.url;

/** The path below which a reverse proxy serves the dashboard, such as `/mqtt`; empty at the root. */
export const BASE_PATH = new URL("..", script).pathname.slice(0, -1);

export const LOGO = `${BASE_PATH}/favicon.svg`;
