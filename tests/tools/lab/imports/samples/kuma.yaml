# Rows for a new kuma.db, with the options that public databases seldom have.
notification:
  - {id: 1, name: unused default, is_default: 1, config: {type: slack, slackwebhookURL: "https://chat.test/unused", isDefault: true}}
  - {id: 2, name: inactive, active: 0, config: {type: slack, slackwebhookURL: "https://chat.test/a", slackchannelnotify: true}}
  - {id: 3, name: relay, config: {type: smtp, smtpHost: relay.test, smtpPort: 25, smtpFrom: k@a.test, smtpTo: to@a.test,
      smtpCC: cc@a.test, smtpBCC: bcc@a.test, customSubject: "{{ name }}: {{ status }}"}}
  - {id: 4, name: hook, config: {type: webhook, webhookURL: "https://hook.test/json", webhookContentType: json}}
  - {id: 5, name: get, config: {type: webhook, webhookURL: "https://hook.test/get", httpMethod: get}}
  # For a monitor of 2.x only: 1.23 sends the invalid action "0" at a recovery, which the mocks would count.
  - {id: 6, name: pager, config: {type: PagerDuty, pagerdutyIntegrationKey: key, pagerdutyAutoResolve: "0",
      pagerdutyIntegrationUrl: "https://pager.test/v2/enqueue"}}
  - {id: 7, name: ntfy, config: {type: ntfy, ntfyserverurl: "https://ntfy.test", ntfytopic: alarm, ntfyPriority: 3}}
  - {id: 8, name: telegram, config: {type: telegram, telegramBotToken: "1:a", telegramChatID: "-100"}}
  - {id: 9, name: discord, config: {type: discord, discordWebhookUrl: "https://discord.test/a", discordPrefixMessage: "@here"}}
  - {id: 10, name: pushover, config: {type: pushover, pushoverapptoken: token, pushoveruserkey: key}}
  - {id: 11, name: matrix, config: {type: matrix, homeserverUrl: "https://matrix.test", internalRoomId: "!a:matrix.test", accessToken: token}}
  - {id: 12, name: custom, config: {type: webhook, webhookURL: "https://hook.test/custom", webhookContentType: custom,
      webhookCustomBody: '{"text": {{ msg | json }}, "topic": "{% if heartbeatJSON.status == 1 %}good{% else %}bad{% endif %}"}'}}
monitor:
  - {id: 1, type: group, notify: [7]}
  - {id: 2, type: group, active: 0, notify: [7]}
  - &http {type: http, url: "https://silent.test/", timeout: 48, expiry_notification: 0}
  - {<<: *http, url: "https://member.test/", parent: 1, notify: [2]}
  - {<<: *http, url: "https://in-paused-group.test/", parent: 2, notify: [8]}
  - {<<: *http, url: "https://expiry.test/", expiry_notification: 1, maxretries: 1, notify: [3]}
  - {<<: *http, url: "https://lax.test/", ignore_tls: 1, notify: [4, 5]}
  - {<<: *http, url: "http://hasty.test/", timeout: 0.9, ignore_tls: 1}
  - {<<: *http, url: "http://no-redirect.test/", maxredirects: 0, expiry_notification: 1, notify: [9, 10, 11, 12]}
  - {<<: *http, url: "http://codes.test/", maxredirects: 15, accepted_statuscodes_json: ["200", "400-499"]}
  - {<<: *http, url: "https://inverted.test/", upside_down: 1}
  - {<<: *http, url: "http://no-password.test/", auth_method: basic, basic_auth_user: key}
  - {<<: *http, url: "http://a:b@url-login.test/", auth_method: basic, basic_auth_user: c, basic_auth_pass: d, maxredirects: 0}
  - {<<: *http, url: "http://header.test/", auth_method: basic, basic_auth_user: c, basic_auth_pass: d, headers: {Authorization: Key 1}}
  - {<<: *http, url: "http://bearer.test/", auth_method: bearer, bearer_token: token, notify: [6]}
  - {<<: *http, url: "http://json.test/", method: POST, body: '{"a":1}', headers: {X-Number: 1}}
  - {<<: *http, url: "http://form.test/", method: POST, body: {a: b c}, headers: {Content-Type: application/x-www-form-urlencoded}}
  - {<<: *http, url: "http://xml.test/", method: put, body: <a/>, http_body_encoding: xml}
  - {<<: *http, url: "http://blank.test/", body: " "}
  - &keyword {<<: *http, type: keyword, url: "http://escapes.test/", keyword: grün/blau, answer: '{"a": "gr\u00fcn\/blau"}'}
  - {<<: *keyword, url: "http://spaces.test/", keyword: '["a","b"]', answer: '[ "a", "b" ]'}
  - {<<: *keyword, url: "http://unwanted.test/", keyword: '"other":1', invert_keyword: 1}
  - &query {<<: *http, type: json-query, url: "http://path.test/", json_path: "$.`a-b`[0].c", json_path_operator: "==",
      expected_value: "true", answer: '{"a-b": [{"c": true}]}'}
  - {<<: *query, url: "http://text.test/", json_path: $, expected_value: OK, answer: OK}
  - {<<: *query, url: "http://other-text.test/", json_path: $, json_path_operator: "!=", expected_value: bad, answer: OK}
  - {<<: *query, url: "http://number.test/", json_path: a, json_path_operator: "<", expected_value: "5", answer: '{"a": "4"}'}
  - {<<: *query, url: "http://version.test/", json_path: a, json_path_operator: "!=", expected_value: "1.1", answer: '{"a": "1.10"}'}
  - {<<: *query, url: "http://count.test/", json_path: $count(a), expected_value: "0", answer: '{"a": []}'}
  - {<<: *query, url: "http://exists.test/", json_path: $exists(a), answer: '{"a": 0}'}
  - {type: port, hostname: port.test, port: 22, notify: [8]}
  - {type: port, hostname: closed.test, port: 22, upside_down: 1}
  - {type: port, hostname: tls.test, port: 993, smtp_security: secure, expiry_notification: 1}
  - {type: smtp, hostname: starttls.test, port: 587, smtp_security: starttls}
  - {type: smtp, hostname: plain.test, port: 25, smtp_security: nostarttls}
  - {type: ping, hostname: ping.test, timeout: 2}
  - &dns {type: dns, hostname: a.zone.test, port: 53, dns_resolve_server: 192.0.2.53, dns_resolve_type: A, answer: 192.0.2.10}
  - {<<: *dns, hostname: mx.zone.test, dns_resolve_type: MX, answer: mail.test,
      conditions: [&equals {type: expression, variable: record, operator: equals, value: mail.test, andOr: and}]}
  - {<<: *dns, hostname: cname.zone.test, dns_resolve_type: CNAME, answer: mail.test, conditions: [*equals]}
  - {<<: *dns, hostname: txt.zone.test, dns_resolve_type: TXT, answer: v=spf1 -all,
      conditions: [*equals, {<<: *equals, operator: starts_with, value: v=spf1, andOr: or}]}
