{{/* Short enough for the suffixes of the Services and of the StatefulSet's revision label. */}}
{{- define "skein.name" -}}
{{- $name := ternary .Release.Name (printf "%s-skein" .Release.Name) (contains "skein" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "skein.selector" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "skein.labels" -}}
{{ include "skein.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}
