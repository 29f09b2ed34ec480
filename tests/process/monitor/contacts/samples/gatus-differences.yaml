# Endpoints for which gatus has other rules than quorate. tests/tools/lab/imports/run compares both on this file.
alerting:
  slack:
    webhook-url: https://chat.example.net/all
    default-alert: {send-on-resolved: true, failure-threshold: 2}
    overrides: [{group: shop, webhook-url: "https://chat.example.net/shop"}]
  ntfy: {url: "https://ntfy.example.net", topic: ops}
  email: {from: gatus@example.net, host: mail.example.net, port: 587, to: ops@example.net}
  pagerduty: {integration-key: short}
  custom:
    url: https://hooks.example.net/page
    method: POST
    body: '{"text": "[ENDPOINT_NAME]: [ALERT_DESCRIPTION]"}'
endpoints:
  - name: missing value
    url: http://docker.example.net/web
    conditions: ["[STATUS] == 200", "[BODY].State.Health.Status != unhealthy"]
    alerts: [{type: slack, failure-threshold: 0}, {type: custom, description: restart it, failure-threshold: 2}]
  - name: missing number
    group: shop
    url: https://shop.example.net/queue
    conditions: ["[STATUS] == 200", "[BODY].waiting <= 5", "len([BODY].errors) < 1"]
    alerts: [{type: slack}]
  - name: own topic
    url: https://shop.example.net/
    conditions: ["[STATUS] == 200", "[CERTIFICATE_EXPIRATION] > 48h"]
    alerts: [{type: ntfy, provider-override: {topic: boss}}, {type: ntfy}, {type: email}]
  - name: no recovery
    url: icmp://gateway.example.net
    conditions: ["[CONNECTED] == true"]
    alerts: [{type: slack, send-on-resolved: false}]
  - name: private name
    url: 192.0.2.53
    dns: {query-name: vault.example.net, query-type: A}
    conditions: ["len([BODY]) == 0"]
  - name: any response
    url: 192.0.2.53
    dns: {query-name: example.net, query-type: A}
    conditions: ["[DNS_RCODE] == NOERROR"]
  - name: status zero
    url: https://wiki.example.net/
    conditions: ["[STATUS] < 400"]
    alerts: [{type: slack}]
  - name: length of a page
    url: http://wiki.example.net/page
    conditions: ["[STATUS] == 200", "len([BODY]) > 10"]
  - name: two statuses
    url: http://wiki.example.net/login
    conditions: ["[STATUS] == 200 || [STATUS] == 202"]
  - name: ignored options
    url: tcp://db.example.net:5432
    client: {network: ip6, dns-resolver: "udp://192.0.2.53:53", insecure: true, ignore-redirect: true}
    conditions: ["[CONNECTED] == true"]
    alerts: [{type: slack, enabled: false}]
  - name: mail
    url: starttls://mx.example.net:25
    alerts: [{type: pagerduty}]
    conditions: ["[CONNECTED] == true"]
