id: "1e3"
listen: "[::]:9901"
advertise: "alpha.example.net:9901"
log: {level: debug, format: json}
acting_log: /var/log/quorate/acting.log
http: off
http_hosts: [shop.example.net]
agent: "off"
watchdog: off
may_move: yes
hooks:
  master: [/etc/quorate/hooks/master, --port, "5432", "0o17", "010", "yes", "# no comment"]
  backup: [/etc/quorate/hooks/backup, ""]
  no_quorum: [/etc/quorate/hooks/no_quorum]
  event: [/etc/quorate/hooks/event]
  fence: [/etc/quorate/hooks/fence, "12:30"]
  check: [/etc/quorate/hooks/check]
  timeout: 30s
  retries: 2
  on_fail: step-down
  argv: keepalived
health: {command: [/usr/local/bin/db-ok], interval: 5s, timeout: 2s, rise: 2, fall: 3}
position: {command: [/usr/local/bin/db-lsn], interval: 5s, timeout: 2s}
