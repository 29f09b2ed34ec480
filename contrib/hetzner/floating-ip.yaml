# A floating IP of Hetzner Cloud: /usr/local/share/doc/quorate/cloud-address.md
run:
  start: [/usr/local/bin/quorate-hetzner, start, /etc/quorate/hetzner.conf]
  stop: [/usr/local/bin/quorate-hetzner, stop, /etc/quorate/hetzner.conf]
# The program repeats failed requests itself, so each of its failures counts.
check: {command: [/usr/local/bin/quorate-hetzner, check, /etc/quorate/hetzner.conf], every: 5s, timeout: 45s, fails: 1, rises: 1}
health: {command: [/usr/local/bin/quorate-hetzner, health, /etc/quorate/hetzner.conf], every: 30s, timeout: 2m, fails: 1, rises: 1}
grace: 0s
# The address is routed, so no neighbour answers for it.
announce: off
# While the API is down, the address works only where it is. A node that is at fault itself fails `health`.
on_fail: alert
