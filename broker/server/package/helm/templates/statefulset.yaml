{{- include "skein.checkScaleDown" . -}}
{{- include "skein.checkAvailability" . -}}
# An upgrade cannot change serviceName, podManagementPolicy, selector or volumeClaimTemplates, not even their labels.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "skein.name" . }}
  labels: {{- include "skein.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ include "skein.pod" . | sha256sum | quote }}
spec:
  serviceName: {{ include "skein.name" . }}-nodes
  replicas: {{ .Values.replicaCount | int }}
  # No pod is ready before all have founded the cluster, or later without a majority, so they must start together.
  podManagementPolicy: Parallel
  # Updates still replace one pod at a time. A restarted pod is ready when its replicas are in sync.
  updateStrategy: { type: {{ .Values.updateStrategy | default "RollingUpdate" }} }
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
  template: {{- include "skein.pod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}

{{- define "skein.pod" -}}
metadata:
  labels: {{- include "skein.labelsWith" (list . .Values.podLabels) | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with .Values.serviceAccountName }}
  serviceAccountName: {{ . | quote }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . | quote }}
  {{- end }}
  # Any evacuation, and then `shutdown.grace_period`.
  terminationGracePeriodSeconds: {{ if .Values.evacuation.enabled }}{{ add .Values.evacuation.timeout 60 }}{{ else }}60{{ end }}
  securityContext: {{- include "skein.podSecurityContext" . | nindent 4 }}
  imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 4 }}
  nodeSelector: {{- toYaml .Values.nodeSelector | nindent 4 }}
  tolerations: {{- toYaml .Values.tolerations | nindent 4 }}
  {{- if .Values.affinity }}
  affinity: {{- toYaml .Values.affinity | nindent 4 }}
  {{- else }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - weight: 100
          podAffinityTerm:
            topologyKey: {{ . }}
            labelSelector:
              matchLabels: {{- include "skein.selector" $ | nindent 16 }}
        {{- end }}
  {{- end }}
  # Not DoNotSchedule, which leaves pods pending on machines without a zone label.
  {{- $zones := dict "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" "ScheduleAnyway" }}
  {{- $selector := dict "matchLabels" (include "skein.selector" . | fromYaml) }}
  topologySpreadConstraints:
    {{- range .Values.topologySpreadConstraints | default (list $zones) }}
    - {{- set (deepCopy .) "labelSelector" (.labelSelector | default $selector) | toYaml | nindent 6 }}
    {{- end }}
  containers:
    - name: skein
      image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [run, --config, /etc/skein/skein.conf]
      env:
        - name: SKEIN__NODE__NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - name: SKEIN__NODE__RACK
          valueFrom: { fieldRef: { fieldPath: {{ include "skein.rackField" . | quote }} } }
        - name: SKEIN__CLUSTER__ADVERTISE
          valueFrom: { fieldRef: { fieldPath: status.podIP } }
        # The broker creates this folder for its own user only, whatever mode the volume has.
        - name: SKEIN__NODE__DATA_DIR
          value: /var/lib/skein/data
        {{- if not ((.Values.resources).limits).cpu }}
        # Without a limit, the broker would take all CPUs of the machine for its own.
        - name: SKEIN_CPU_REQUEST
          valueFrom: { resourceFieldRef: { resource: requests.cpu, divisor: "1" } }
        {{- end }}
        {{- if .Values.watchFiles }}
        - name: SKEIN__AUTHENTICATION_SETTINGS__WATCH_FILES
          value: "true"
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - { name: mqtt, containerPort: 1883 }
        - { name: api, containerPort: 18083 }
        - { name: cluster, containerPort: 7946 }
        - { name: gossip, containerPort: 7946, protocol: UDP }
      # The API opens when the store is loaded.
      startupProbe:
        httpGet: { path: /health/live, port: api }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: {{ max 1 (div .Values.startupTimeout 2) }}
      livenessProbe:
        httpGet: { path: /health/live, port: api }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: /health/ready, port: api }
        periodSeconds: 2
        timeoutSeconds: 2
      {{- if .Values.evacuation.enabled }}
      lifecycle:
        preStop:
          exec:
            command:
              - /usr/bin/skein
              - cluster
              - evacuate
              # The data directory has the API's address and key.
              - --config=/dev/null
              - --wait={{ .Values.evacuation.wait | int }}
              - --rate={{ .Values.evacuation.rate | int }}
              - --until-done
              - --timeout={{ .Values.evacuation.timeout | int }}
      {{- end }}
      securityContext: {{- include "skein.securityContext" . | nindent 8 }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - { name: data, mountPath: /var/lib/skein }
        - { name: config, mountPath: /etc/skein, readOnly: true }
        - { name: cluster-key, mountPath: /run/skein-cluster, readOnly: true }
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ include "skein.configName" . }}
    - name: cluster-key
      secret:
        secretName: {{ required "clusterKeySecret must name a Secret with the cluster's key" .Values.clusterKeySecret }}
        # 0440
        defaultMode: 288
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
