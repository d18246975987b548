/** The causes of refused connections. The type check fails if the API has one that is missing here. */
import type { Schemas } from "../api/client";
import { t } from "./translate";

const causes = (): Record<Schemas["RefusalCause"], [title: string, remedy: string]> => ({
  address_denied: [t("The address is denied"), t("Allow the address in the listener's access_rules.")],
  listener_full: [t("The listener's connection limit is reached"), t("Raise the listener's max_connections.")],
  listener_rate: [t("The listener's connection rate is exceeded"), t("Raise the listener's max_conn_rate.")],
  open_files: [
    t("The limit on open files is reached"),
    t("Raise the limit of the process with LimitNOFILE or ulimit -n."),
  ],
  overloaded: [t("The broker is overloaded"), t("Check the alarms, and let clients reconnect after a random delay.")],
  proxy_protocol: [
    t("The PROXY header is missing or invalid"),
    t("Enable the PROXY protocol on the load balancer, or correct the listener's trusted_proxies."),
  ],
  tls_incompatible: [
    t("The TLS handshake found no common version, cipher suite or protocol"),
    t("Compare the client's settings with ssl_options.versions, ssl_options.ciphers and the certificate's key type."),
  ],
  tls_certificate: [
    t("The client certificate is missing or refused"),
    t("Give the client a valid certificate, or correct ssl_options.cacertfile and the CRLs."),
  ],
  tls_psk: [
    t("The pre-shared key does not match"),
    t("Compare the client's identity and key with ssl_options.psk_file."),
  ],
  tls_protocol: [
    t("The TLS handshake is invalid"),
    t("Check that the client uses TLS on this port, and that a proxy's PROXY setting matches the listener's."),
  ],
  websocket: [
    t("The WebSocket handshake failed"),
    t("Compare the client's URL, subprotocol and origin with the listener's websocket settings."),
  ],
  aborted: [
    t("The client aborted the handshake"),
    t("Check the client's log. With TLS, check its trusted CAs, its clock and the host name."),
  ],
  timeout: [
    t("The handshake or CONNECT timed out"),
    t(
      "Check the network, or raise mqtt.idle_timeout or the handshake timeout. With DTLS, check the pre-shared key too.",
    ),
  ],
  wrong_protocol: [
    t("The client does not use the listener's protocol"),
    t("Check the client's port and transport, and the listener's proxy_protocol."),
  ],
  malformed_connect: [
    t("The CONNECT packet is invalid"),
    t("Correct the client's settings, or update its MQTT library."),
  ],
  mqtt_version: [
    t("The MQTT version is not allowed"),
    t("Change the client's version or the listener's mqtt_versions."),
  ],
  packet_too_large: [
    t("CONNECT or CONNACK is too large"),
    t("Raise mqtt.max_packet_size or the client's Maximum Packet Size."),
  ],
  client_id: [t("The client ID is not valid"), t("Give the client an ID within mqtt.max_clientid_len.")],
  will: [
    t("The will is not valid or exceeds a limit"),
    t("Change the will's topic, payload, QoS or retain flag, or the limit."),
  ],
  credentials: [
    t("Authentication failed"),
    t("Correct the client's credentials. The audit log names the authenticator."),
  ],
  not_authorized: [
    t("The client is not authorized"),
    t("Check its credentials and its will's topic. The audit log names the authenticator or the rule."),
  ],
  banned: [t("The client is banned"), t("Delete the ban, or wait until it expires. The audit log names it.")],
  quota: [t("A quota or rate limit is exceeded"), t("Raise the limit, or let the client connect less often.")],
  redirected: [t("The node is being drained"), t("Connect to another node.")],
  unavailable: [
    t("The broker cannot serve the client now"),
    t("Check the alarms, the listener, the authentication backends and the cluster's status."),
  ],
});

export const refusalTitle = (cause: string): string | undefined => causes()[cause as Schemas["RefusalCause"]]?.[0];

/** A newer node may report a cause that is unknown here. */
export const describeRefusal = (row: Schemas["Refusal"]): [string, string] =>
  causes()[row.cause] ?? [row.message, row.remedy];
