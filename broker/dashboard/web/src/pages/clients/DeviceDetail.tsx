import { KeyRound, ShieldOff, Trash2 } from "lucide-react";
import { useNavigate } from "react-router";
import { url, type Schemas } from "../../api/client";
import { LIVE, useGet, useLastError } from "../../api/queries";
import { canWrite, isOperator } from "../../api/session";
import { t } from "../../locale/translate";
import { Command } from "../../ui/controls";
import { useParam } from "../../ui/filters";
import { time } from "../../ui/format";
import { Banner, Card, Facts, Page } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { Loaded } from "../../ui/states";
import { Why } from "./ClientDetail";
import { DeviceState, revoke } from "./Devices";
import { enrolAgain, tenantOf } from "./enrol";
import { presenceFacts } from "./presenceFacts";
import { removeDevices } from "./remove";
import { RequestPanel } from "./RequestPanel";
import { RuleFailures } from "./RuleFailures";

function Summary({ clientid, state, revoked_at, presence }: Schemas["Device"]) {
  return (
    <Card title={t("Device")} actions={<DeviceState state={state} />}>
      {revoked_at && (
        <Banner tone="warn">
          {t("Revoked at {time}. It cannot connect until it is enrolled again.", { time: time(revoked_at) })}
        </Banner>
      )}
      {state === "never_connected" && isOperator() && !tenantOf(clientid) && (
        <p>{t("A device connects with its ID as both client ID and username, and its secret as password.")}</p>
      )}
      {presence && <Facts items={presenceFacts(presence)} />}
    </Card>
  );
}

export function DeviceDetail() {
  const [clientid] = useParam("id");
  const navigate = useNavigate();
  const query = useGet("/devices/{clientid}", { path: { clientid } }, { every: LIVE });
  const error = useLastError(query);
  const device = query.data;
  const isEnrolled = device && device.state !== "revoked";
  return (
    <Page
      title={clientid}
      actions={
        <>
          <Command forViewers label={t("Session")} onClick={() => navigate(url`/clients/detail?id=${clientid}`)} />
          {device && (
            <Command label={t("Enrol again")} icon={<KeyRound />} onClick={() => perform(() => enrolAgain(device))} />
          )}
          {isEnrolled && <Command label={t("Revoke")} icon={<ShieldOff />} onClick={() => revoke(clientid)} />}
          {device && (
            <Command
              label={t("Remove")}
              icon={<Trash2 />}
              onClick={() => removeDevices({ ids: clientid }, () => void navigate("/devices"))}
            />
          )}
        </>
      }
    >
      <Loaded query={{ ...query, error }}>{(data) => <Summary {...data} />}</Loaded>
      {isEnrolled && canWrite() && <RequestPanel key={clientid} clientid={clientid} />}
      {isOperator() && (
        <>
          <Why clientid={clientid} />
          <RuleFailures clientid={clientid} />
        </>
      )}
    </Page>
  );
}
