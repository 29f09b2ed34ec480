# PostgreSQL with streaming replication: /usr/local/share/doc/quorate/postgres.md
run:
  - {command: [/usr/local/bin/quorate-postgres, serve, synchronous], user: postgres}
  - start: [/usr/local/bin/quorate-postgres, promote, synchronous]
    stop: [/usr/local/bin/quorate-postgres, stop]
    user: postgres
    timeout: 15m
backup:
  - {start: [/usr/local/bin/quorate-postgres, await-primary], user: postgres, timeout: 15m}
  - {command: [/usr/local/bin/quorate-postgres, follow], user: postgres}
  - start: [/usr/local/bin/quorate-postgres, await-standby]
    check: [/usr/local/bin/quorate-postgres, check-standby]
    resident: true
    stop: [/usr/local/bin/quorate-postgres, stop]
    user: postgres
    timeout: 24h  # includes a new copy of the database
health:
  - {command: [/usr/local/bin/quorate-postgres, health], resident: true, user: postgres, every: 10s, timeout: 30s}
  - {command: [/usr/local/bin/quorate-postgres, audit], resident: true, user: postgres, every: 15s, timeout: 1m, fails: 1, rises: 1, on_fail: alert}
check:
  - {command: [/usr/local/bin/quorate-postgres, check], resident: true, user: postgres, every: 5s, timeout: 5s}
  - {command: [/usr/local/bin/quorate-postgres, check-commits], resident: true, user: postgres, every: 10s, timeout: 30s, rises: 1, on_fail: down}
position: {command: [/usr/local/bin/quorate-postgres, position], resident: true, user: postgres, timeout: 5s}
stop: 5m
