replicaCount: 3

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

persistence:
  size: 10Gi
  # Empty: the cluster's default.
  storageClass: ""

# The number of shards follows the CPU limit, and `node.max_memory` the memory limit.
resources:
  requests: { cpu: "2", memory: 2Gi }
  limits: { cpu: "2", memory: 2Gi }

# The Service for MQTT clients. Add a port for each listener that `config` adds.
service:
  type: ClusterIP
  annotations: {}
  ports:
    - { name: mqtt, port: 1883, protocol: TCP }

# The pod field that gives `node.rack`. If pods are labelled with their zone: metadata.labels['topology.kubernetes.io/zone']
rackField: spec.nodeName

# Disconnects a pod's clients gradually before it stops. Sessions and messages are safe without it.
evacuation:
  enabled: false
  # Seconds for load balancers to stop sending clients.
  wait: 10
  # Sessions per second.
  rate: 1000
  # Seconds after which the pod stops anyway. Allow for `wait`, and for the sessions of a node divided by `rate`.
  timeout: 300

# Seconds that a pod may take to load its store.
startupTimeout: 900

# The runtime's default profile forbids io_uring, so the broker uses epoll.
seccompProfile:
  type: RuntimeDefault

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Empty: pods prefer different zones and machines.
affinity: {}
