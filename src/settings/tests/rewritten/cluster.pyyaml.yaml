cluster: shop
election:
  auto_failover: true
  failback: never
  policy: lowest-id
  require_freshest: false
forced: recovered by root
generation: 2
id: '70010000000000000000000000000001'
invites:
- approval: manual
  id: 12345e67
  name: delta
  role: voter
  secret: SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  until: 2026-11-22 03:00:00+00:00
maintenance:
  by: root@alpha
  since: 2026-03-01 22:00:00+00:00
  until: 2026-03-01 23:00:00+00:00
nodes:
- address: 10.0.0.1:9901
  id: 1e3
  key: SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  next_key: SHA256:dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd
  priority: 7
  standby: true
  storage: 00000000000000000000000000001e67
- address: '[2001:db8::2]:9901'
  approval: manual
  becomes: voter
  id: bravo
  in_sync: false
  key: SHA256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
  role: observer
  storage: bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
term: 12
timing:
  dead_after: 4s
  drift: 1%
  heartbeat: 500ms
  preset: wan
  stagger: 60ms
  stop: 500ms
