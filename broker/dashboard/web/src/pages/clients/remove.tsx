/** Removes devices, after showing what they lose. */
import { ifMatch, send, type Schemas } from "../../api/client";
import { isOperator } from "../../api/session";
import { FieldError } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { count } from "../../ui/format";
import { Banner, Facts, Tags } from "../../ui/layout";
import { approve } from "../../ui/overlays";

type Report = Schemas["RemovedDevices"];

interface Inputs {
  ids?: string;
  prefix?: string;
  tenant?: string;
  retained?: string;
  ban_unknown?: boolean;
}

export function RemovalCounts({ report, more = [] }: { report: Report; more?: [string, string][] }) {
  return (
    <Facts
      items={[
        [t("Devices"), count(report.devices)],
        [t("Credentials"), count(report.credentials)],
        [t("Sessions"), count(report.sessions)],
        [t("Connected"), count(report.connected)],
        [t("Queued messages"), count(report.queued_messages)],
        [t("Delayed messages"), count(report.delayed_messages)],
        [t("ACL rules"), count(report.acl_rules)],
        [t("Retained messages"), count(report.retained_messages)],
        ...more,
      ]}
    />
  );
}

function Preview(report: Report) {
  return (
    <>
      <p>{t("This cannot be undone. The IDs stay banned, so their certificates are refused.")}</p>
      <RemovalCounts report={report} />
      <p className="mono">{[...report.names, ...(report.devices > report.names.length ? ["…"] : [])].join(", ")}</p>
      {report.unknown.length > 0 && (
        <Banner tone="warn">
          {t("Unknown IDs, which are banned only on request:")} <Tags items={report.unknown} />
        </Banner>
      )}
    </>
  );
}

async function remove({ ids = "", ...rest }: Inputs) {
  const listed = ids
    .split("\n")
    .map((id) => id.trim())
    .filter(Boolean);
  if ([listed.length, rest.prefix, rest.tenant].filter(Boolean).length !== 1)
    throw new FieldError("ids", t("Enter either device IDs, a prefix or a tenant."));
  const given = Object.fromEntries(Object.entries(rest).filter(([, value]) => value));
  const request = listed.length > 0 ? { ...given, ids: listed } : given;
  const report = await send<Report>("POST", "/devices/remove/bulk?dry_run=true", request);
  await approve(t("Remove"), <Preview {...report} />);
  await send("POST", "/devices/remove/bulk", request, ifMatch(report));
}

export const removeDevices = (initial: Inputs, after?: () => void) =>
  openForm<Inputs>(t("Remove devices"), {
    single: true,
    verb: t("Preview"),
    intro: t(
      "Deletes their credentials, sessions, queued and delayed messages, wills, ACL rules and last-seen records.",
    ),
    initial,
    fields: [
      { name: "ids", label: t("Device IDs"), kind: "code", help: t("One per line.") },
      { name: "ban_unknown", label: t("Ban unknown IDs"), kind: "switch" },
      { name: "prefix", label: t("ID prefix") },
      ...(isOperator() ? [{ name: "tenant", label: t("Tenant") }] : []),
      {
        name: "retained",
        label: t("Retained messages"),
        help: t(
          "A topic filter, such as devices/${clientid}/#. If it is empty, they stay and are not counted, except those of an isolated tenant.",
        ),
      },
    ],
    submit: remove,
    after,
  });
