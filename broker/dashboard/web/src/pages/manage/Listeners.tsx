import { Play, CircleStop } from "lucide-react";
import { Link } from "react-router";
import { api, send, url, type Json } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import type { Field } from "../../forms/fields";
import { openForm } from "../../forms/Form";
import { t } from "../../locale/translate";
import { Add, confirm, Delete, IconCommand } from "../../ui/controls";
import { count } from "../../ui/format";
import { Card, Health, Mono, Page, Tags } from "../../ui/layout";
import { perform } from "../../ui/overlays";
import { QueryTable } from "../../ui/Table";

function fields({ type }: Json): Field[] {
  const tls: Field[] = [
    { name: "ssl_options.certfile", label: t("Certificate (file)"), required: true },
    { name: "ssl_options.keyfile", label: t("Private key (file)"), required: true },
  ];
  return [
    { name: "type", label: t("Type"), options: ["tcp", "ssl", "ws", "wss", "quic"] },
    { name: "name", label: t("Name"), required: true },
    { name: "bind", label: t("Address"), required: true, placeholder: "0.0.0.0:1884" },
    { name: "max_connections", label: t("Maximum connections"), kind: "number" },
    ...(["ssl", "wss", "quic"].includes(String(type)) ? tls : []),
  ];
}

const add = () =>
  openForm<{ type: string; name: string }>(t("Add listener"), {
    fields,
    submit: ({ type, name, ...body }) => send("PUT", url`/listeners/${type}:${name}`, body),
  });

export function Listeners() {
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
            [t("Status"), (row) => <Health status={row.status.running ? "running" : "stopped"} />],
            [t("Connections"), (row) => count(row.status.current_connections), "number"],
          ]}
          controls={({ id, status }) => {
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
                <Delete name={id} run={() => api.DELETE("/listeners/{id}", { params })} />
              </>
            );
          }}
        />
      </Card>
    </Page>
  );
}
