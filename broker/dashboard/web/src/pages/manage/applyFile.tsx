/** Applies a configuration file, after a preview of its differences. */
import { api, ifMatch, send, type Schemas } from "../../api/client";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { approve } from "../../ui/overlays";
import { Changes, Preview } from "./ConfigHistory";
import { differences } from "../../api/differences";

async function submit({ file, prune }: { file: File; prune: boolean }) {
  const body = { config: await file.text(), prune };
  // The file does only what its preview has said.
  const headers = ifMatch(await send<object>("GET", "/configs"));
  const { data: preview } = await api.POST("/config/apply", { body: { ...body, dry_run: true } });
  const changes = preview?.differences ?? [];
  await approve(
    t("Apply"),
    <>
      <Changes
        revision={{ keys: changes.map(({ key }) => key), changes: changes.filter((it) => differences(it).length > 0) }}
      />
      <Preview message={preview?.message} />
    </>,
  );
  return send("POST", "/config/apply", body, headers);
}

export const applyFile = (showReport: (report: Schemas["ConfigReport"]) => void) =>
  openForm(t("Apply a file"), {
    single: true,
    intro: t("Its values apply to all nodes as one version. You see the differences first."),
    verb: t("Preview"),
    fields: [
      { name: "file", label: t("File"), kind: "file", required: true },
      { name: "prune", label: t("Undo the run-time changes that the file lacks"), kind: "switch" },
    ],
    submit,
    after: (report) => showReport(report as Schemas["ConfigReport"]),
  });
