/** Tests the server of an authenticator or ACL source. It runs no query. */
import { ApiError, messageOf, send, type Json, type Schemas } from "../../api/client";
import { t } from "../../locale/translate";
import { approve } from "../../ui/overlays";

export const hasServer = (settings: Json) =>
  !["built_in_database", "file", "cinfo", "jwt"].includes(
    String(settings.backend ?? settings.type ?? settings.mechanism),
  );

export async function probe(path: string, edit: Schemas["AccessEdit"]) {
  const { result, reason } = await send<Schemas["BackendProbe"]>("POST", path, edit);
  if (result === "failed") throw new Error(t("The connection test failed: {reason}", { reason: reason ?? "" }));
}

/** Asks before a backend is saved that refuses the broker. */
export const approveBackend = (path: string, edit: Schemas["AccessEdit"]) =>
  probe(path, edit).catch((error: unknown) => {
    if (error instanceof ApiError && error.status < 500) throw error;
    return approve(t("Save anyway"), messageOf(error));
  });
