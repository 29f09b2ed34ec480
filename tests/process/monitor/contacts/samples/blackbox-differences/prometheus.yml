global:
  scrape_interval: 5s
scrape_configs:
  - job_name: sites
    metrics_path: /probe
    static_configs:
      - {targets: ["https://shop.example.net/"]}
      - {targets: ["http://wiki.example.net/"], labels: {probe_module: default}}
      - {targets: ["192.0.2.6:6379"], labels: {probe_module: redis, probe_hostname: cache.example.net}}
      - {targets: ["192.0.2.7:7"], labels: {probe_module: bytes}}
      - {targets: [192.0.2.53], labels: {probe_module: zone}}
    relabel_configs:
      - &target {source_labels: [__address__], target_label: __param_target}
      - {action: labelmap, regex: probe_(.*), replacement: __param_$1}
      - {target_label: __address__, replacement: "127.0.0.1:9115"}
  - job_name: postgres
    metrics_path: /probe
    static_configs: [{targets: ["db.example.net:5432"]}]
    relabel_configs: [*target, {target_label: __address__, replacement: "127.0.0.1:9187"}]
  - job_name: json
    metrics_path: /probe
    params: {module: [default]}
    static_configs: [{targets: ["http://api.example.net/data.json"]}]
    relabel_configs: [*target, {target_label: __address__, replacement: "127.0.0.1:7979"}]
  - job_name: snmp
    metrics_path: /snmp
    params: {module: [if_mib]}
    static_configs: [{targets: [192.0.2.1]}]
