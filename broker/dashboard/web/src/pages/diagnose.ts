export { Packets } from "./diagnose/Packets";
export { Traces } from "./diagnose/Traces";
export { SlowSubscriptions } from "./diagnose/SlowSubscriptions";
export { TopicMetrics } from "./diagnose/TopicMetrics";
export { MqttClient } from "./diagnose/MqttClient";
export { LiveTopics } from "./diagnose/LiveTopics";
export { Drops } from "./diagnose/Drops";
export { Refusals } from "./diagnose/Refusals";
