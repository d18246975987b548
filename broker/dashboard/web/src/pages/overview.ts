export { Overview } from "./overview/Overview";
export { Nodes } from "./overview/Nodes";
export { Alarms } from "./overview/Alarms";
export { Counters } from "./overview/Counters";
