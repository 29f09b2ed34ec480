# Three nodes on one machine. alpha founds the cluster, and leaves a token for the others in a shared volume.
#
#   docker compose up -d
#   docker compose exec bravo quorate status
#   docker compose stop alpha                  # mastership moves
x-node: &node
  image: localhost/quorate:latest
  restart: unless-stopped
  # A master waits for its programs and hooks.
  stop_grace_period: 10m
  read_only: true
  tmpfs: [/run, /tmp]
  cap_drop: [ALL]
x-cluster: &cluster
  QUORATE_CLUSTER: shop
  QUORATE_FOUNDER: alpha
  QUORATE_INVITE: bravo,charlie
  QUORATE_JOIN_FILE: /invitation/token

services:
  alpha:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: alpha, QUORATE_ADVERTISE: "alpha:9901"}
    volumes: ["alpha:/var/lib/quorate", "invitation:/invitation"]
  bravo:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: bravo, QUORATE_ADVERTISE: "bravo:9901"}
    volumes: ["bravo:/var/lib/quorate", "invitation:/invitation:ro"]
  charlie:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: charlie, QUORATE_ADVERTISE: "charlie:9901"}
    volumes: ["charlie:/var/lib/quorate", "invitation:/invitation:ro"]

volumes: {alpha: {}, bravo: {}, charlie: {}, invitation: {}}
