import { expect, test } from "vitest";
import { protocolName } from "./ClientLink";

test.each([
  ["MQIsdp", 3, "MQTT 3.1"],
  ["MQTT", 4, "MQTT 3.1.1"],
  ["MQTT", 5, "MQTT 5"],
  ["STOMP", 5, "STOMP"],
  ["MQTT-SN", 5, "MQTT-SN"],
])("a client of %s at level %i is shown as %s", (proto_name, proto_ver, shown) => {
  expect(protocolName({ proto_name, proto_ver })).toBe(shown);
});
