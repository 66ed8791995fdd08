# A cluster of three nodes on one machine, and a publisher that checks what they store.
# "make compose" builds the image, makes the cluster's secret and starts all of it. For docker
# compose, and for docker-compose from 1.29 on.

x-node: &node
  image: &image "${ONCELOG_IMAGE:-oncelog}"
  environment:
    ONCELOG_BOOTSTRAP_EXPECT: 3
    ONCELOG_JOIN: n1:7946,n2:7946,n3:7946
    ONCELOG_CLUSTER_SECRET: &secret "${ONCELOG_CLUSTER_SECRET:?start this with cluster/deploy/containers, which makes a secret}"
  # A node ends well when the machine is shut down, and comes back with it. Stop the container of a node that has
  # left the cluster: it would be started in vain.
  restart: unless-stopped
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  n1:
    <<: *node
    command: serve --name n1 --advertise-host n1
    # Only the API leaves the cluster's own network, and only to this machine.
    ports: ["127.0.0.1:${N1_PORT:-8080}:8080"]
    volumes: ["n1:/data"]

  n2:
    <<: *node
    command: serve --name n2 --advertise-host n2
    ports: ["127.0.0.1:${N2_PORT:-8081}:8080"]
    volumes: ["n2:/data"]

  n3:
    <<: *node
    command: serve --name n3 --advertise-host n3
    ports: ["127.0.0.1:${N3_PORT:-8082}:8080"]
    volumes: ["n3:/data"]

  # The same seed makes the same events: a second run stores nothing new.
  publisher:
    image: *image
    environment: {ONCELOG_CLUSTER_SECRET: *secret}
    command: >-
      load --targets https://n1:8080,https://n2:8080,https://n3:8080
      --events 20000 --duplicates 0.3 --seed 1 --verify --yes
    depends_on:
      n1: {condition: service_healthy}
      n2: {condition: service_healthy}
      n3: {condition: service_healthy}
    healthcheck: {disable: true}
    tmpfs: /data
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  n1:
  n2:
  n3:
