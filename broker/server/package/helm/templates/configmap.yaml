apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.name" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
data:
  skein.conf: |
    listeners.tcp.default.bind = "0.0.0.0:1883"
    api.bind = "0.0.0.0:18083"
    api.ssl_options.certfile = ""
    cluster {
      key_file = /run/skein-cluster/cluster.key
      bind = "0.0.0.0:7946"
      seeds = ["{{ include "skein.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7946"]
    }
    {{- .Values.config | nindent 4 }}
