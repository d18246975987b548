import { CircleStop, Download, Eye } from "lucide-react";
import { api, download, url, type Schemas } from "../../api/client";
import { SLOW, useGet } from "../../api/queries";
import { openForm } from "../../forms/Form";
import { keywords } from "../../locale/keywords";
import { t } from "../../locale/translate";
import { Add, Delete, IconCommand } from "../../ui/controls";
import { bytes, time } from "../../ui/format";
import { Banner, Card, CodeBlock, Health, Mono, Page } from "../../ui/layout";
import { openDialog, perform } from "../../ui/overlays";
import { Empty, Loaded } from "../../ui/states";
import { QueryTable } from "../../ui/Table";
import { selectors } from "./Packets";
import { TAIL_BYTES, tails, type Tail } from "./tails";

const sizeOf = (trace: Schemas["Trace"]) => Object.values(trace.log_size).reduce((sum, size) => sum + size, 0);

function Log({ name, tail: { node, size, position } }: { name: string; tail: Tail }) {
  const log = useGet("/trace/{name}/log", { path: { name }, query: { node, position, bytes: TAIL_BYTES } });
  return (
    <>
      {node && <b>{node}</b>}
      {position > 0 && (
        <Banner tone="warn">
          {t("The last {part} of {size}. Download the trace to read all of it.", {
            part: bytes(TAIL_BYTES),
            size: bytes(size),
          })}
        </Banner>
      )}
      <Loaded query={log}>
        {({ items }) =>
          items ? (
            <CodeBlock>{position > 0 ? items.replace(/^.*\n/, "") : items}</CodeBlock>
          ) : (
            <Empty>{t("No data yet.")}</Empty>
          )
        }
      </Loaded>
    </>
  );
}

const add = () =>
  openForm<Schemas["TraceSpec"] & { value: string }>(t("Start trace"), {
    fields: [
      { name: "name", label: t("Name"), required: true, wide: true },
      { name: "type", label: t("Type"), options: selectors() },
      { name: "value", label: t("Value"), required: true },
      { name: "payload_encode", label: t("Payload"), options: keywords("text", "hex", "hidden") },
      { name: "end_at", label: t("Ends at"), kind: "time" },
    ],
    submit: ({ value, ...trace }) => api.POST("/trace", { body: { ...trace, [trace.type]: value } }),
  });

/** Reads the sizes again, because the logs have grown since the list was read. */
async function view(name: string) {
  const sizes = (await api.GET("/trace")).data?.find((trace) => trace.name === name)?.log_size;
  const logs = tails(sizes ?? {}).map((tail) => <Log key={tail.node ?? ""} name={name} tail={tail} />);
  if (logs.length === 0) return openDialog(name, <Empty>{t("No data yet.")}</Empty>, 960);
  openDialog(
    name,
    <>
      <p className="muted">{t("The times of a trace are in UTC.")}</p>
      {logs}
    </>,
    960,
  );
}

export function Traces() {
  return (
    <Page
      title={t("Traces")}
      about={t("Record packets into a file, to read them later.")}
      actions={<Add label={t("Start trace")} onClick={add} />}
    >
      <Card flush>
        <QueryTable
          query={useGet("/trace", {}, { every: SLOW })}
          empty={t("No traces.")}
          columns={[
            [t("Name"), (row) => row.name],
            [t("Filter"), (row) => <Mono>{`${row.type} = ${row[row.type] ?? ""}`}</Mono>],
            [t("Status"), (row) => <Health status={row.status} />],
            [t("Ends at"), (row) => time(row.end_at)],
            [t("Size"), (row) => bytes(sizeOf(row)), "number"],
          ]}
          controls={(row) => {
            const params = { path: { name: row.name } };
            return (
              <>
                {row.status !== "stopped" && (
                  <IconCommand
                    label={t("Stop")}
                    icon={<CircleStop />}
                    onClick={() => perform(() => api.PUT("/trace/{name}/stop", { params }))}
                  />
                )}
                <IconCommand label={t("View")} icon={<Eye />} onClick={() => perform(() => view(row.name))} />
                <IconCommand
                  label={t("Download")}
                  icon={<Download />}
                  onClick={() => perform(() => download(url`/trace/${row.name}/download`, `${row.name}.log`))}
                />
                <Delete name={row.name} run={() => api.DELETE("/trace/{name}", { params })} />
              </>
            );
          }}
        />
      </Card>
    </Page>
  );
}
