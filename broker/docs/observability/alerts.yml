# Rules for Prometheus: `rule_files: [alerts.yml]`. What a broker notices by itself, such as a full disk or a busy processor, comes
# through SkeinAlarm; the others are what it can't know, or can't say.
groups:
  - name: skein
    rules:
      - alert: SkeinDown
        expr: up{job="skein"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Check the process with `systemctl status skein`, and its log with `journalctl -u skein`.

      - alert: SkeinTakesNoClients
        expr: skein_ready == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: It is starting, stopping or being drained, or its store has failed. See the log.

      - alert: SkeinAlarm
        expr: skein_alarm == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.name }}"
          description: "Run `skein alarms` for details. The operating guide says what to do about each alarm."

      - alert: SkeinDropsMessages
        expr: |
          rate(mqtt_delivery_dropped_queue_full_total[5m]) + rate(mqtt_delivery_dropped_waiting_full_total[5m])
            > 0.01 * rate(mqtt_messages_sent_total[5m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops more than 1% of messages"
          description: Subscribers are too slow. `skein slow` lists them.

      - alert: SkeinClientsComeBack
        expr: increase(mqtt_client_connected_total[10m]) > 2 * mqtt_live_connections and mqtt_live_connections > 100
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Clients of {{ $labels.instance }} are reconnecting repeatedly
          description: "`skein why CLIENT` shows why a client was disconnected."

      - alert: SkeinRefusesClients
        # Whoever has guessed too often has to wait, and is refused for that from then on.
        expr: |
          rate(mqtt_packets_connack_auth_error_total[10m]) + rate(skein_authentication_delayed_total[10m])
            > clamp_min(rate(mqtt_client_connected_total[10m]), 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses more clients than it accepts"
          description: This may be a brute-force attack, or devices with wrong credentials.

      - alert: SkeinFault
        expr: increase(mqtt_bugs_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} disconnected a client because of an internal error"
          description: The log has an error about it. Please report it.
