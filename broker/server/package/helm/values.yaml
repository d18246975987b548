# Before you lower it, read "Scale down" in the guide's containers.md.
replicaCount: 3

# RollingUpdate replaces one pod at a time, and is refused if that would stop a pod while another is down.
# OnDelete replaces only the pods that you delete, such as one that needs the change to become ready.
updateStrategy: RollingUpdate

image:
  # Build the image with scripts/package and push it to your registry.
  repository: skein
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret with the entry `cluster.key`, made by `skein cluster keygen`.
clusterKeySecret: skein-cluster-key
clusterDomain: cluster.local

# Appended to skein.conf. A change restarts the pods one at a time.
config: |
  authentication = [{ backend = built_in_database }]

# Apply changed user, ACL, ban and API key files, such as those of a mounted Secret. Sets `authentication_settings.watch_files`.
watchFiles: true

# Kubernetes refuses a change of these after the installation.
persistence:
  size: 10Gi
  # Empty: the cluster's default.
  storageClass: ""

# The number of shards follows the CPU limit, or without one the request. `node.max_memory` follows the memory limit.
resources:
  requests: { cpu: "2", memory: 2Gi }
  limits: { cpu: "2", memory: 2Gi }

# The Service for MQTT clients. Add a port for each listener that `config` adds.
service:
  type: ClusterIP
  annotations: {}
  labels: {}
  # For a LoadBalancer or NodePort. `Local` preserves the clients' addresses. Empty: `Cluster`.
  externalTrafficPolicy: ""
  # For a LoadBalancer.
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  ports:
    - { name: mqtt, port: 1883, protocol: TCP }

# An Ingress for the dashboard and the API. Serve it over HTTPS.
ingress:
  enabled: false
  className: ""
  annotations: {}
  host: ""
  # The Secret with the certificate for `host`. Empty: the ingress controller must provide TLS by other means.
  tlsSecret: ""

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
  # Empty: Prometheus's default.
  interval: ""
  # A Secret with an API key of the role `viewer`: its name as `username`, and its secret as `password`.
  # Empty: `config` must set `api.metrics_without_key`.
  apiKeySecret: ""

# The pod field that gives `node.rack`. The replicas of a partition go to different racks.
#   metadata.labels['topology.kubernetes.io/zone']  the zone; Kubernetes sets this label from version 1.35
#   spec.nodeName                                   the machine
#   auto                                            the zone from version 1.35, otherwise the machine; an upgrade keeps the field in use
rackField: auto

# Before a pod stops, it hands over its clients, its replicas and its vote. Without this, scaling down can lose the majority and data.
evacuation:
  enabled: true
  # Seconds for load balancers to stop sending clients.
  wait: 10
  # Sessions per second.
  rate: 1000
  # Seconds after which the pod stops anyway. Allow for `wait`, for the sessions of a node divided by `rate`, and for copying its data.
  timeout: 300

# Seconds that a pod may take to load its store.
startupTimeout: 900

# To remove an entry, set it to null. On OpenShift, do that for runAsUser, runAsGroup and fsGroup.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# The runtime's default profile forbids io_uring, so the broker uses epoll.
seccompProfile:
  type: RuntimeDefault

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# For all objects, except the volume claims.
commonLabels: {}
podLabels: {}
podAnnotations: {}
# An existing ServiceAccount. The broker does not use the Kubernetes API.
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Empty: pods prefer different zones and machines.
affinity: {}
# Empty: pods are spread evenly over the zones where possible. A constraint without a labelSelector gets that of the pods.
topologySpreadConstraints: []
