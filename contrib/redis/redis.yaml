# Redis or Valkey with replicas: /usr/local/share/doc/quorate/redis.md
run:
  start: [quorate, redis, promote, /etc/quorate/redis.conf]
  stop: [quorate, redis, demote, /etc/quorate/redis.conf]
  timeout: 15m  # includes loading the data
backup:
  start: [quorate, redis, follow, /etc/quorate/redis.conf]
  check: [quorate, redis, check-replica, /etc/quorate/redis.conf]
  resident: true
  timeout: 15m  # includes a full copy
check:
  # Slower than `health`, so that a restarted primary hands over before its service counts as failed.
  - {command: [quorate, redis, check-primary, /etc/quorate/redis.conf], resident: true, timeout: 20s, fails: 4}
  - {command: [quorate, redis, check-limits, /etc/quorate/redis.conf], resident: true, every: 5s, timeout: 40s, rises: 1, on_fail: down}
health:
  - {command: [quorate, redis, health, /etc/quorate/redis.conf], resident: true, every: 1s, timeout: 20s}
  - {command: [quorate, redis, audit, /etc/quorate/redis.conf], resident: true, every: 5s, timeout: 20s, on_fail: alert}
position: {command: [quorate, redis, position, /etc/quorate/redis.conf], resident: true, interval: 1s, timeout: 10s}
