{{/*
`helm upgrade --reuse-values` replaces values.yaml with that of the installed chart, so every value that was added after 0.4.0
may be missing. These two repeat the defaults of values.yaml for that case.
*/}}
{{- define "skein.podSecurityContext" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $context := .Values.podSecurityContext | default $default | deepCopy -}}
{{- $_ := set $context "seccompProfile" ($context.seccompProfile | default .Values.seccompProfile) -}}
{{- toYaml $context -}}
{{- end -}}

{{- define "skein.securityContext" -}}
{{- $default := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- .Values.securityContext | default $default | toYaml -}}
{{- end -}}

{{/* An installation keeps its racks: new ones would move its replicas, and in a single zone could put two on one machine. */}}
{{- define "skein.rackField" -}}
{{- $field := .Values.rackField | default "spec.nodeName" -}}
{{- if eq $field "auto" -}}
  {{- $hasZones := semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version -}}
  {{- $field = ternary "metadata.labels['topology.kubernetes.io/zone']" "spec.nodeName" $hasZones -}}
  {{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "skein.name" .) -}}
  {{- range dig "spec" "template" "spec" "containers" list $installed -}}
    {{- range .env -}}
      {{- if eq .name "SKEIN__NODE__RACK" -}}
        {{- $field = dig "valueFrom" "fieldRef" "fieldPath" $field . -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $field -}}
{{- end -}}

{{/* A pod stops with the hook that it was created with, so the upgrade that enables the evacuation cannot also rely on it. */}}
{{- define "skein.checkScaleDown" -}}
{{- $name := include "skein.name" . -}}
{{- $wanted := .Values.replicaCount | int -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int -}}
{{- if and .Values.evacuation.enabled (gt $wanted 0) (gt (sub $installed $wanted) 1) -}}
  {{- range untilStep $wanted $installed 1 -}}
    {{- $pod := printf "%s-%d" $name . -}}
    {{- range lookup "v1" "Pod" $.Release.Namespace $pod | dig "spec" "containers" list -}}
      {{- if and (eq .name "skein") (not (dig "lifecycle" "preStop" false .)) -}}
        {{- fail (printf "pod %s would stop without an evacuation: upgrade with replicaCount=%d first, wait for the rollout, and then scale down" $pod $installed) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The ConfigMaps of the installed pods, and of the revision from which Kubernetes recreates those that it has not updated. As JSON. */}}
{{- define "skein.configsInUse" -}}
{{- $name := include "skein.name" . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $volumes := list -}}
{{- with dig "status" "currentRevision" "" $installed -}}
  {{- $volumes = lookup "apps/v1" "ControllerRevision" $.Release.Namespace . | dig "data" "spec" "template" "spec" "volumes" list -}}
{{- end -}}
{{- range until (dig "spec" "replicas" 0 $installed | int) -}}
  {{- $volumes = concat $volumes (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "spec" "volumes" list) -}}
{{- end -}}
{{- $names := list -}}
{{- range $volumes -}}
  {{- if and (eq .name "config") .configMap -}}
    {{- $names = append $names .configMap.name -}}
  {{- end -}}
{{- end -}}
{{- $names | uniq | toJson -}}
{{- end -}}

{{/*
With the policy `Parallel`, Kubernetes stops pods from the highest down, without looking at the lower ones or at the disruption budget.
So no ready pod may be above one that is down. It also removes surplus pods and replaces the next one at the same time.
*/}}
{{- define "skein.checkAvailability" -}}
{{- $name := include "skein.name" . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $wanted := .Values.replicaCount | int -}}
{{- $count := dig "spec" "replicas" 0 $installed | int -}}
{{- $isChanged := ne (dig "metadata" "annotations" "checksum/pod" "" $installed) (include "skein.pod" . | sha256sum) -}}
{{- $wasManual := eq (dig "spec" "updateStrategy" "type" "" $installed) "OnDelete" -}}
{{- $replaces := and (ne (.Values.updateStrategy | default "") "OnDelete") (or $isChanged $wasManual) -}}
{{- $down := "" -}}
{{- range $ordinal := until (ternary $count 0 (gt $wanted 0)) -}}
  {{- $podName := printf "%s-%d" $name $ordinal -}}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName -}}
  {{- $isReady := false -}}
  {{- range dig "status" "conditions" list $pod -}}
    {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
      {{- $isReady = true -}}
    {{- end -}}
  {{- end -}}
  {{- if not $isReady -}}
    {{- $down = $podName -}}
  {{- else if and $down (ge $ordinal $wanted) -}}
    {{- fail (printf "pod %s is not ready, and scaling down would stop %s too: wait until it is ready" $down $podName) -}}
  {{- else if and $down $replaces -}}
    {{- fail (printf "pod %s is not ready, and this upgrade would stop %s too: wait until it is ready, or upgrade with updateStrategy=OnDelete and delete it" $down $podName) -}}
  {{- else if and $replaces (ge $ordinal $wanted) -}}
    {{- fail (printf "this upgrade would replace one pod while %s is removed: upgrade with replicaCount=%d first, wait for the rollout, and then scale down" $podName $count) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
