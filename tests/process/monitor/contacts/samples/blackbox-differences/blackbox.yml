# Modules for which the exporter has other rules than quorate. tests/tools/lab/imports/run compares both on this directory.
modules:
  http_2xx: {prober: http}
  default: {prober: http, http: {valid_status_codes: [200, 302, 2000], preferred_ip_protocol: ip4}}
  redis: {prober: tcp, tcp: {tls: true, query_response: [{send: !!binary UElORw==}, {expect: PONG}]}}
  bytes: {prober: tcp, tcp: {query_response: [{send: !!binary /wA=}, {expect: "not !!binary"}]}}
  zone: {prober: dns, dns: {query_name: example.net, query_type: A}}
