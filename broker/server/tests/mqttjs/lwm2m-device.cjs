// An LwM2M 1.0 device made of coap-node, driven by ../e2e/test_gateway_lwm2m.py.
// Each line of input is a JSON array of a method and its arguments; each result or event is a line of output.

// Makes coap-node take 127.0.0.1 as its address instead of asking the system for its routes.
process.env.npm_lifecycle_event = "test";

const readline = require("node:readline");
const CoapNode = require("coap-node");
const SmartObject = require("smartobject");

const say = (value) => console.log(JSON.stringify(value));
const objects = new SmartObject();
objects.init(3303, 0, { 5700: 21.5, 5701: "Cel" });
objects.init(3311, 0, { 5850: false, 5851: 10 });

const device = new CoapNode(process.argv[2], objects, { lifetime: 300, manuf: "Acme" });
objects.init("device", 0, {
  manuf: "Acme",
  4: {
    exec: (...values) => {
      say({ event: "reboot" });
      values.at(-1)(null, "");
    },
  },
});
device.on("bootstrapped", () => say({ event: "bootstrapped" }));

readline
  .createInterface({ input: process.stdin })
  .on("line", (line) => {
    const [method, ...values] = JSON.parse(line);
    const target = method === "write" ? objects : device;
    target[method](...values, (error, result) => say(error ? { error: String(error) } : { result }));
  })
  .on("close", () => process.exit(0));
