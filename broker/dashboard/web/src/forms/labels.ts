/** The fields of connectors, actions and sources, in the order of their forms. Keys omit `parameters.` and similar prefixes. */
import { t } from "../locale/translate";

/** Where to connect, as whom, and what to send. */
const main = () => ({
  redis_type: t("Deployment type"),
  mongo_type: t("Deployment type"),
  influxdb_type: t("API version"),
  url: t("URL"),
  server: t("Server"),
  servers: t("Servers"),
  bootstrap_hosts: t("Bootstrap servers"),
  host: t("Host"),
  port: t("Port"),
  region: t("Region"),
  proto_ver: t("Protocol"),
  sentinel: t("Master name"),
  replica_set_name: t("Replica set"),
  database: t("Database"),
  "authentication.mechanism": t("SASL mechanism"),
  "authentication.username": t("Username"),
  "authentication.password": t("Password"),
  username: t("Username"),
  password: t("Password"),
  access_key_id: t("Access key ID"),
  secret_access_key: t("Secret access key"),
  mode: t("Upload mode"),
  org: t("Organization"),
  bucket: t("Bucket"),
  token: t("API token"),
  key: t("Object key"),
  method: t("Method"),
  path: t("Path"),
  topic: t("Topic"),
  stream: t("Stream"),
  collection: t("Collection"),
  group_id: t("Consumer group"),
  offset_reset_policy: t("Start position"),
  qos: t("QoS"),
  retain: t("Retain"),
  headers: t("Headers"),
  body: t("Body"),
  payload: t("Payload"),
  payload_field: t("Payload field"),
  payload_template: t("Document"),
  content: t("Content"),
  "message.key": t("Record key"),
  "message.value": t("Record value"),
  sql: t("SQL"),
  command_template: t("Command"),
  write_syntax: t("Line protocol"),
  precision: t("Timestamp precision"),
});

const tls = () => ({
  "ssl.enable": t("Enable TLS"),
  "ssl.cacertfile": t("CA bundle"),
  "ssl.certfile": t("Client certificate"),
  "ssl.keyfile": t("Private key"),
  "ssl.verify": t("Server verification"),
  "ssl.server_name_indication": t("Server name (SNI)"),
});

const will = () => ({
  "will.topic": t("Topic"),
  "will.qos": t("QoS"),
  "will.payload": t("Payload"),
  "will.online_payload": t("Online payload"),
  "will.retain": t("Retain"),
});

const delivery = () => ({
  max_buffer_bytes: t("Buffer size"),
  buffer_full: t("When the buffer is full"),
  request_timeout: t("Request timeout"),
  request_ttl: t("Message lifetime"),
  batch_format: t("Batch format"),
  retry_statuses: t("Retried status codes"),
  reject_after: t("Reject after"),
  hold_after_rejections: t("Hold after rejections"),
  max_dead_letter_bytes: t("Dead-letter queue size"),
  dead_letter_ttl: t("Dead-letter lifetime"),
  fallback_actions: t("Fallback actions"),
});

const advanced = () => ({
  clientid: t("Client ID"),
  clientid_prefix: t("Client ID prefix"),
  static_clientids: t("Client IDs per node"),
  clean_start: t("Clean start"),
  session_expiry_interval: t("Session expiry"),
  keepalive: t("Keep alive"),
  max_inflight: t("Maximum in flight"),
  bridge_mode: t("Bridge mode"),
  no_local: t("No Local"),
  user_properties: t("User properties"),
  mqtt_properties: t("MQTT properties"),
  sentinel_username: t("Sentinel username"),
  sentinel_password: t("Sentinel password"),
  min_replicas: t("Minimum replicas"),
  auth_source: t("Authentication database"),
  w_mode: t("Write mode"),
  r_mode: t("Read mode"),
  srv_record: t("SRV record"),
  "message.timestamp": t("Record timestamp"),
  kafka_headers: t("Record headers"),
  kafka_ext_headers: t("Additional headers"),
  kafka_header_value_encode_mode: t("Header encoding"),
  partition_strategy: t("Partition strategy"),
  required_acks: t("Required acknowledgements"),
  compression: t("Compression"),
  key_encoding_mode: t("Key encoding"),
  value_encoding_mode: t("Value encoding"),
  offset_commit_interval_seconds: t("Offset commit interval"),
  max_wait_time: t("Fetch wait time"),
  max_batch_bytes: t("Record batch size"),
  allow_auto_topic_creation: t("Create missing topics"),
  access_method: t("Addressing style"),
  acl: t("Object ACL"),
  "container.type": t("Aggregation format"),
  "container.column_order": t("Column order"),
  "aggregation.time_interval": t("Aggregation interval"),
  "aggregation.max_records": t("Records per object"),
  "aggregation.max_bytes": t("Bytes per object"),
  batch_size: t("Messages per batch"),
  batch_bytes: t("Bytes per batch"),
  batch_time: t("Batch wait time"),
  inflight_window: t("Concurrent requests"),
  dispatch_strategy: t("Dispatch strategy"),
  pool_size: t("Pool size"),
  connect_timeout: t("Connection timeout"),
  metadata_request_timeout: t("Metadata timeout"),
  health_check_topic: t("Health check topic"),
  health_check_interval: t("Health check interval"),
  health_check_timeout: t("Health check timeout"),
  description: t("Description"),
  tags: t("Tags"),
});

export const labelKey = (name: string) => name.replace(/^(parameters|resource_opts|transport_options)\./, "");

export function fieldLabels() {
  const sections = [
    ["", main()],
    ["TLS", tls()],
    [t("Will message"), will()],
    [t("Buffer and failures"), delivery()],
    [t("Advanced"), advanced()],
  ] as const;
  const all = sections.flatMap(([section, labels]) =>
    Object.entries(labels).map(([key, label]) => ({ key, label, section })),
  );
  return new Map(all.map(({ key, ...rest }, position) => [key, { ...rest, position }]));
}

/** A description of up to three words, such as "Password.", only repeats the label. */
export const isHelpful = (help = "") => help.split(" ").length > 3;
