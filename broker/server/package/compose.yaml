# A cluster of three nodes on one machine; see broker/docs/guide/containers.md. Create its key first:
#
#     docker run --rm --volume skein-cluster-key:/var/lib/skein skein cluster keygen /var/lib/skein/cluster.key
#     docker compose up --detach --wait
name: skein

x-node: &node
  image: ${SKEIN_IMAGE:-skein}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Longer than `shutdown.grace_period`.
  stop_grace_period: 60s
  # A node is healthy when it has a majority and its replicas are in sync, so no service may depend on another.
  healthcheck: { test: [CMD, /usr/bin/skein, status], interval: 5s, timeout: 5s, start_period: 15m }

x-environment: &environment
  SKEIN__CLUSTER__KEY_FILE: /run/skein-cluster/cluster.key
  SKEIN__CLUSTER__SEEDS: '["skein-1:7946", "skein-2:7946", "skein-3:7946"]'

services:
  skein-1:
    <<: *node
    environment:
      <<: *environment
      SKEIN__NODE__NAME: skein-1
      SKEIN__CLUSTER__BIND: skein-1:7946
    ports: ["1883:1883", "127.0.0.1:18083:18083"]
    volumes: ["data-1:/var/lib/skein", "skein-cluster-key:/run/skein-cluster:ro"]

  skein-2:
    <<: *node
    environment:
      <<: *environment
      SKEIN__NODE__NAME: skein-2
      SKEIN__CLUSTER__BIND: skein-2:7946
    ports: ["1884:1883", "127.0.0.1:18084:18083"]
    volumes: ["data-2:/var/lib/skein", "skein-cluster-key:/run/skein-cluster:ro"]

  skein-3:
    <<: *node
    environment:
      <<: *environment
      SKEIN__NODE__NAME: skein-3
      SKEIN__CLUSTER__BIND: skein-3:7946
    ports: ["1885:1883", "127.0.0.1:18085:18083"]
    volumes: ["data-3:/var/lib/skein", "skein-cluster-key:/run/skein-cluster:ro"]

volumes:
  data-1:
  data-2:
  data-3:
  skein-cluster-key:
    external: true
