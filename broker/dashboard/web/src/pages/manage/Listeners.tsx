import { CircleStop, Play } from "lucide-react";
import { Link } from "react-router";
import { api, ifMatch, readTaggedBy, send, url, type Json, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { changedValues, type Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { serverTls } from "../../forms/tls";
import { t } from "../../locale/translate";
import { CertificateList, useCertificates } from "../../ui/CertificateList";
import { Add, confirm, Delete, Edit, IconCommand } from "../../ui/controls";
import { count } from "../../ui/format";
import { Card, Health, Mono, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

type Listener = Schemas["Listener"];
type Settings = Record<string, Record<string, Json> | undefined>;

const PORTS: Record<string, number> = { tcp: 1884, ssl: 8883, ws: 8083, wss: 8084, quic: 14567 };

function fields(inputs: Json, fixed = false): Field[] {
  const type = String(inputs.type ?? "tcp");
  return [
    { name: "type", label: t("Type"), options: Object.keys(PORTS), fixed },
    { name: "name", label: t("Name"), required: true, fixed },
    { name: "bind", label: t("Address"), required: true, placeholder: `0.0.0.0:${PORTS[type] ?? 1884}` },
    { name: "max_connections", label: t("Maximum connections"), placeholder: "infinity" },
    // An existing listener may use pre-shared keys or SM2 certificates instead.
    ...(["ssl", "wss", "quic"].includes(type) ? serverTls(inputs, "ssl_options", !fixed) : []).map((field) =>
      fixed ? { ...field, required: false } : field,
    ),
  ];
}

const add = () => openForm(t("Add listener"), { fields, submit: (body) => send("POST", "/listeners", body) });

/** Sends only what has changed, so that a masked key and the settings without a field stay. */
async function edit({ id, type, name }: Listener) {
  const read = async () => ({ ...(await send<Settings>("GET", "/configs/listeners"))[type]?.[name], type, name });
  const initial = await readTaggedBy(url`/listeners/${id}`, read);
  openForm(id, {
    initial,
    fields: (inputs) => fields(inputs, true),
    submit: (request, basis) => {
      const changes = changedValues([...fields(basis), ...fields(request)], basis, request);
      if (changes.max_connections === null) changes.max_connections = "infinity";
      const body = Object.entries(changes).map(([key, value]) => [key, value ?? ""]);
      return body.length > 0 && send("PUT", url`/listeners/${id}`, Object.fromEntries(body), ifMatch(initial));
    },
  });
}

export function Listeners() {
  const { data, error } = useCertificates();
  const certificate = ({ type, name }: Listener) => {
    if (error) return t("Unknown");
    const found = data?.data.find(({ key }) => key === `listeners.${type}.${name}.ssl_options.certfile`);
    return found && <CertificateList certificates={found.certificates.slice(0, 1)} error={found.error} />;
  };
  return (
    <Page
      title={t("Listeners")}
      about={t("Where MQTT clients connect.")}
      actions={<Add label={t("Add listener")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useGet("/listeners", {}, { every: SLOW })}
          empty={t("No listeners.")}
          columns={[
            [t("Name"), (row) => <Link to={url`/settings?search=listeners.${row.type}.${row.name}.`}>{row.name}</Link>],
            [t("Type"), (row) => <Tags items={[row.type]} />],
            [t("Address"), (row) => <Mono>{row.bind}</Mono>],
            [t("Certificate"), certificate, "wrap"],
            [t("Status"), (row) => <Health status={row.status.running ? "running" : "stopped"} />],
            [
              t("Connections"),
              (row) => count(row.node_status.reduce((sum, { status }) => sum + status.current_connections, 0)),
              "number",
            ],
          ]}
          controls={(row) => {
            const { id, status } = row;
            const params = { path: { id } };
            return (
              <>
                {status.running ? (
                  <IconCommand
                    label={t("Stop")}
                    icon={<CircleStop />}
                    onClick={() =>
                      confirm(t("Stop"), t("Stop {name}? Clients can no longer connect to it.", { name: id }), () =>
                        api.POST("/listeners/{id}/stop", { params }),
                      )
                    }
                  />
                ) : (
                  <IconCommand
                    label={t("Start")}
                    icon={<Play />}
                    onClick={() => perform(() => api.POST("/listeners/{id}/start", { params }))}
                  />
                )}
                <Edit onClick={() => perform(() => edit(row))} />
                <Delete name={id} run={() => api.DELETE("/listeners/{id}", { params })} />
              </>
            );
          }}
        />
      </Card>
    </Page>
  );
}
