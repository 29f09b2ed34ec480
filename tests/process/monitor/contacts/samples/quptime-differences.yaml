# Checks for which QUptime has other rules than quorate. tests/tools/lab/imports/run compares both on this file.
resolvers: [192.0.2.53, ns.example.net]
checks:
  - {id: c1, name: shop, type: http, target: "https://shop.example.net/", body_match: basket, alert_ids: [mail]}
  - {id: c2, name: suppressed, type: tcp, target: "db.example.net:5432", alert_ids: [a2], suppress_alert_ids: [mail]}
  - {id: c3, name: quiet, type: icmp, target: 192.0.2.1, alert_ids: [gone], suppress_alert_ids: [chat]}
  - {id: c4, name: certificate, type: tls, target: "imaps://imap.example.net:993", alert_ids: [old], suppress_alert_ids: [a1]}
  - {id: c5, name: mx, type: dns, target: example.net, dns_record: mx, dns_expect: " mail "}
alerts:
  - {id: a1, name: chat, type: discord, default: true, discord_webhook: "https://chat.example.net/api/webhooks/1/a"}
  - {id: a2, name: mail, type: smtp, smtp_host: smtp.example.net, smtp_port: 25, smtp_from: qu@example.net, smtp_to: [ops@example.net]}
  - {id: a3, name: old, type: discord, disabled: true, discord_webhook: "https://chat.example.net/api/webhooks/2/b"}
