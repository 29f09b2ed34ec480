acting_log: /var/log/quorate/acting.log
advertise: alpha.example.net:9901
agent: 'off'
health:
  command:
  - /usr/local/bin/db-ok
  fall: 3
  interval: 5s
  rise: 2
  timeout: 2s
hooks:
  argv: keepalived
  backup:
  - /etc/quorate/hooks/backup
  - ''
  check:
  - /etc/quorate/hooks/check
  event:
  - /etc/quorate/hooks/event
  fence:
  - /etc/quorate/hooks/fence
  - '12:30'
  master:
  - /etc/quorate/hooks/master
  - --port
  - '5432'
  - 0o17
  - '010'
  - 'yes'
  - '# no comment'
  no_quorum:
  - /etc/quorate/hooks/no_quorum
  on_fail: step-down
  retries: 2
  timeout: 30s
http: false
http_hosts:
- shop.example.net
id: 1e3
listen: '[::]:9901'
log:
  format: json
  level: debug
may_move: true
position:
  command:
  - /usr/local/bin/db-lsn
  interval: 5s
  timeout: 2s
watchdog: false
