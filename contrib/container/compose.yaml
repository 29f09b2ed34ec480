# Three nodes on one machine. alpha creates the cluster, and leaves a token for the others in a shared volume.
#
#   docker compose up -d
#   docker compose exec bravo quorate status
#   docker compose stop alpha                  # mastership moves
#
# The status pages are at http://localhost:9902, 9912 and 9922. They have no login, so only this machine reaches them.
# After `quorate web enable --url https://localhost:9943`, the web interface is there, and at 9953 and 9963.
x-node: &node
  image: localhost/quorate:latest
  restart: unless-stopped
  # A master waits for its programs and hooks.
  stop_grace_period: 10m
  read_only: true
  tmpfs: [/run, /tmp]
  cap_drop: [ALL]
  # Only for the floating address of a service, in the containers' own network.
  cap_add: [NET_ADMIN, NET_RAW]
x-cluster: &cluster
  QUORATE_CLUSTER: shop
  QUORATE_FOUNDER: alpha
  QUORATE_INVITE: bravo,charlie
  QUORATE_JOIN_FILE: /invitation/token
  # Taken from your shell, for a node that has lost its volume: see containers.md.
  QUORATE_JOIN:

services:
  alpha:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: alpha, QUORATE_ADVERTISE: "alpha:9901"}
    ports: ["127.0.0.1:9902:9902", "127.0.0.1:9943:9943"]
    volumes: ["alpha:/var/lib/quorate", "invitation:/invitation"]
  bravo:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: bravo, QUORATE_ADVERTISE: "bravo:9901"}
    ports: ["127.0.0.1:9912:9902", "127.0.0.1:9953:9943"]
    volumes: ["bravo:/var/lib/quorate", "invitation:/invitation:ro"]
  charlie:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: charlie, QUORATE_ADVERTISE: "charlie:9901"}
    ports: ["127.0.0.1:9922:9902", "127.0.0.1:9963:9943"]
    volumes: ["charlie:/var/lib/quorate", "invitation:/invitation:ro"]

volumes: {alpha: {}, bravo: {}, charlie: {}, invitation: {}}
