# Three nodes on one machine. They found their cluster from a list and a secret.
#
#   (umask 077; echo "QUORATE_SECRET=$(openssl rand -hex 16)" >> .env)
#   docker compose up -d
#   docker compose exec bravo quorate status
#   docker compose stop alpha                  # mastership moves
#
# To run your own program on the master, name your image in .env as QUORATE_IMAGE: see containers.md.
#
# The status pages are at http://localhost:9902, 9912 and 9922. They have no login, so only this machine reaches them.
# After `quorate web enable --url https://localhost:9943`, the web interface is there, and at 9953 and 9963.
x-node: &node
  image: ${QUORATE_IMAGE:-localhost/quorate:latest}
  restart: unless-stopped
  # A master waits for its programs and hooks.
  stop_grace_period: 10m
  read_only: true
  # Without the mode, an image that has no /tmp gets one that only root can write, from its second start on.
  tmpfs: [/run, "/tmp:mode=1777"]
  cap_drop: [ALL]
  # Only for the floating address of a service, in the containers' own network.
  cap_add: [NET_ADMIN, NET_RAW]
x-cluster: &cluster
  QUORATE_PEERS: alpha=alpha,bravo=bravo,charlie=charlie
  QUORATE_SECRET: ${QUORATE_SECRET:?generate it as the first lines of compose.yaml show}
  # Taken from your shell, for a node that has lost its volume: see containers.md.
  QUORATE_JOIN:

services:
  alpha:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: alpha}
    ports: ["127.0.0.1:9902:9902", "127.0.0.1:9943:9943"]
    volumes: ["alpha:/var/lib/quorate"]
  bravo:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: bravo}
    ports: ["127.0.0.1:9912:9902", "127.0.0.1:9953:9943"]
    volumes: ["bravo:/var/lib/quorate"]
  charlie:
    <<: *node
    environment: {<<: *cluster, QUORATE_NAME: charlie}
    ports: ["127.0.0.1:9922:9902", "127.0.0.1:9963:9943"]
    volumes: ["charlie:/var/lib/quorate"]

volumes: {alpha: {}, bravo: {}, charlie: {}}
