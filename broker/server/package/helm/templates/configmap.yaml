{{- define "skein.config" -}}
listeners.tcp.default.bind = "0.0.0.0:1883"
api.bind = "0.0.0.0:18083"
api.ssl_options.certfile = ""
cluster {
  key_file = /run/skein-cluster/cluster.key
  bind = "0.0.0.0:7946"
  seeds = ["{{ include "skein.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7946"]
}
{{ .Values.config }}
{{- end -}}

{{/* The kubelet updates a mounted ConfigMap in running pods. So each file has its own, and a pod keeps the one that it started with. */}}
{{- define "skein.configName" -}}
{{- include "skein.name" . }}-{{ include "skein.config" . | sha256sum | trunc 10 -}}
{{- end -}}

apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.configName" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
  annotations:
    # A rollback would delete it while pods still use it. The upgrade that replaces it removes this annotation.
    helm.sh/resource-policy: keep
immutable: true
data:
  skein.conf: |
    {{- include "skein.config" . | nindent 4 }}
{{- range $name := without (include "skein.configsInUse" . | fromJsonArray) (include "skein.configName" .) }}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace $name }}
---
# For the pods that have not been replaced yet. A later upgrade deletes it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "skein.labels" $ | nindent 4 }}
{{ pick . "immutable" "data" | toYaml }}
{{- end }}
{{- end }}
