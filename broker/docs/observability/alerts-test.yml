# What the rules say to made-up figures: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: A process that is gone, and one that takes nobody
    interval: 1m
    input_series:
      - series: up{job="skein", instance="a"}
        values: 1 1 0x10
      - series: up{job="other", instance="b"}
        values: 0x12
      - series: skein_ready{instance="a"}
        values: 1 0x11
    alert_rule_test:
      - { eval_time: 2m, alertname: SkeinDown, exp_alerts: [] }
      - eval_time: 4m
        alertname: SkeinDown
        exp_alerts:
          - exp_labels: { severity: critical, job: skein, instance: a }
            exp_annotations:
              summary: a does not answer
              description: Check the process with `systemctl status skein`, and its log with `journalctl -u skein`.
      - { eval_time: 5m, alertname: SkeinTakesNoClients, exp_alerts: [] }
      - eval_time: 8m
        alertname: SkeinTakesNoClients
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: a is not ready
              description: It is starting, stopping or being drained, or its store has failed. See the log.

  - name: What the broker notices by itself
    interval: 1m
    input_series:
      - series: skein_alarm{instance="a", name="store_full"}
        values: 1x5
    alert_rule_test:
      - eval_time: 2m
        alertname: SkeinAlarm
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: store_full }
            exp_annotations:
              summary: "a: store_full"
              description: "Run `skein alarms` for details. The operating guide says what to do about each alarm."

  - name: Dropped messages, of many and of few
    interval: 1m
    input_series:
      - series: mqtt_messages_sent_total{instance="a"}
        values: 0+1000x30
      - series: mqtt_delivery_dropped_queue_full_total{instance="a"}
        values: 0+20x30
      - series: mqtt_delivery_dropped_waiting_full_total{instance="a"}
        values: 0x30
      - series: mqtt_messages_sent_total{instance="b"}
        values: 0+1000x30
      - series: mqtt_delivery_dropped_queue_full_total{instance="b"}
        values: 0+5x30
      - series: mqtt_delivery_dropped_waiting_full_total{instance="b"}
        values: 0x30
    alert_rule_test:
      - eval_time: 20m
        alertname: SkeinDropsMessages
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a drops more than 1% of messages
              description: Subscribers are too slow. `skein slow` lists them.

  - name: Clients that come back, and clients that are refused
    interval: 1m
    input_series:
      - series: mqtt_live_connections{instance="a"}
        values: 200x40
      - series: mqtt_client_connected_total{instance="a"}
        values: 0+100x40
      - series: mqtt_packets_connack_auth_error_total{instance="a"}
        values: 0+10x40
      - series: skein_authentication_delayed_total{instance="a"}
        values: 0+190x40
      - series: mqtt_live_connections{instance="b"}
        values: 200x40
      - series: mqtt_client_connected_total{instance="b"}
        values: 0+10x40
      - series: mqtt_packets_connack_auth_error_total{instance="b"}
        values: 0+20x40
      - series: skein_authentication_delayed_total{instance="b"}
        values: 0x40
    alert_rule_test:
      - eval_time: 30m
        alertname: SkeinClientsComeBack
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: Clients of a are reconnecting repeatedly
              description: "`skein why CLIENT` shows why a client was disconnected."
      - eval_time: 30m
        alertname: SkeinRefusesClients
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a refuses more clients than it accepts
              description: This may be a brute-force attack, or devices with wrong credentials.

  - name: A fault of the broker
    interval: 1m
    input_series:
      - series: mqtt_bugs_total{instance="a"}
        values: 0x5 1x5
    alert_rule_test:
      - { eval_time: 4m, alertname: SkeinFault, exp_alerts: [] }
      - eval_time: 8m
        alertname: SkeinFault
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a disconnected a client because of an internal error
              description: The log has an error about it. Please report it.
