cluster: shop
id: "70010000000000000000000000000001"
generation: 2
term: 12
forced: "recovered by root"
timing: {preset: wan, heartbeat: 500ms, dead_after: 4s, stop: 500ms, drift: 1%, stagger: 60ms}
election: {policy: lowest-id, failback: never, auto_failover: yes, require_freshest: off}
maintenance: {by: "root@alpha", since: 2026-03-01T22:00:00Z, until: 2026-03-01T23:00:00Z}
invites:
  - {id: "12345e67", role: voter, until: 2026-11-22T03:00:00Z, secret: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", name: delta, approval: manual}
nodes:
  - id: "1e3"
    address: "10.0.0.1:9901"
    priority: 7
    key: "SHA256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
    next_key: "SHA256:dddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddddd"
    storage: "00000000000000000000000000001e67"
    standby: on
  - id: bravo
    address: "[2001:db8::2]:9901"
    role: observer
    becomes: voter
    approval: manual
    key: "SHA256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
    storage: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
    in_sync: no
