import { Link } from "react-router";
import { url } from "../../api/client";

/** The ID goes into the query, where `/`, `%` and `..` mean nothing. */
export const ClientLink = ({ id = "", tab, label = id }: { id?: string; tab?: string; label?: string }) => (
  <Link to={url`/clients/detail?id=${id}` + (tab ? `&tab=${tab}` : "")} title={id}>
    {label}
  </Link>
);

/** A gateway's client has the MQTT version of the gateway's own connection. */
export const protocolName = ({ proto_name: name = "MQTT", proto_ver: level = 0 }) =>
  ["MQTT", "MQIsdp"].includes(name) ? { 3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5" }[level] : name;
