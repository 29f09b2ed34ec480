# promtool test rules contrib/prometheus/alerts-test.yml
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:
  - name: A handover between two scrapes is neither a second master nor none
    interval: 1m
    input_series:
      - {series: 'quorate_is_master{job="early", instance="a"}', values: "1 1 0x8"}
      - {series: 'quorate_is_master{job="early", instance="b"}', values: "0 1 1x8"}
      - {series: 'quorate_is_master{job="late", instance="c"}', values: "1 0 0x8"}
      - {series: 'quorate_is_master{job="late", instance="d"}', values: "0 0 1x8"}
    alert_rule_test:
      - {eval_time: 1m, alertname: QuorateTwoMasters, exp_alerts: []}
      - {eval_time: 1m45s, alertname: QuorateTwoMasters, exp_alerts: []}
      - {eval_time: 3m, alertname: QuorateTwoMasters, exp_alerts: []}
      - {eval_time: 1m, alertname: QuorateNoMaster, exp_alerts: []}
      - {eval_time: 1m45s, alertname: QuorateNoMaster, exp_alerts: []}
      - {eval_time: 3m, alertname: QuorateNoMaster, exp_alerts: []}

  - name: A failover is no alert, also if the daemon of the old master no longer answers
    interval: 1m
    input_series:
      - {series: 'quorate_is_master{job="shop", instance="a"}', values: "1 1 stale"}
      - {series: 'quorate_is_master{job="shop", instance="b"}', values: "0 1 1x8"}
      - {series: 'up{job="quorate-shop", instance="restarted"}', values: "1 0 1x8"}
    alert_rule_test:
      - {eval_time: 1m45s, alertname: QuorateTwoMasters, exp_alerts: []}
      - {eval_time: 3m, alertname: QuorateTwoMasters, exp_alerts: []}
      - {eval_time: 3m, alertname: QuorateNoMaster, exp_alerts: []}
      - {eval_time: 1m45s, alertname: QuorateNodeDown, exp_alerts: []}
      - {eval_time: 3m, alertname: QuorateNodeDown, exp_alerts: []}

  - name: Two nodes that continue as masters raise an alert, and those of two clusters do not
    interval: 1m
    input_series:
      - {series: 'quorate_is_master{job="shop", instance="a"}', values: "1x20"}
      - {series: 'quorate_is_master{job="shop", instance="b"}', values: "0 1x20"}
      - {series: 'quorate_is_master{job="mail", instance="c"}', values: "1x20"}
    alert_rule_test:
      - eval_time: 3m
        alertname: QuorateTwoMasters
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "shop: 2 nodes report that they are master"
              description: >-
                Writes may conflict. Stop one of them now, keep its
                state directory and its log, and compare `quorate history` of all nodes.

  - name: Two minutes without a master raise an alert until there is one
    interval: 1m
    input_series:
      - {series: 'quorate_is_master{job="shop", instance="a"}', values: "1 1 0x30"}
      - {series: 'quorate_is_master{job="shop", instance="b"}', values: "0x4 1x20"}
      - {series: 'quorate_is_master{job="mail", instance="c"}', values: "0 0 1x30"}
    alert_rule_test:
      - {eval_time: 2m, alertname: QuorateNoMaster, exp_alerts: []}
      - eval_time: 4m
        alertname: QuorateNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "shop: there is no master"
              description: >-
                `quorate status` on any node shows which nodes are reachable and what keeps them from
                electing; `quorate doctor` says where to look.
      - {eval_time: 5m, alertname: QuorateNoMaster, exp_alerts: []}

  - name: A lost master that is not fenced is one alert for the cluster
    interval: 1m
    input_series:
      - {series: 'quorate_unfenced_nodes{job="shop", instance="a"}', values: "1x20"}
      - {series: 'quorate_unfenced_nodes{job="shop", instance="b"}', values: "1x20"}
    alert_rule_test:
      - eval_time: 3m
        alertname: QuorateNotFenced
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "shop: a lost master is not fenced"
              description: >-
                The hook `fence` keeps failing. `quorate doctor` names the node and says what to do.

  - name: What is wrong with one node names that node
    interval: 1m
    input_series:
      - {series: 'quorate_has_quorum{job="shop", instance="a"}', values: "0x20"}
      - {series: 'quorate_storage_failed{job="shop", instance="b"}', values: "1x20"}
      - {series: 'quorate_storage_writable{job="shop", instance="c"}', values: "0x20"}
      - {series: 'quorate_storage_free_bytes{job="shop", instance="a"}', values: "4096x20"}
      - {series: 'quorate_peer_up{job="shop", instance="a", peer="b"}', values: "1x20"}
      - {series: 'quorate_peer_hears_back{job="shop", instance="a", peer="b"}', values: "0x20"}
      - {series: 'quorate_config_last_reload_success{job="shop", instance="a"}', values: "0x20"}
      - {series: 'up{job="quorate-shop", instance="c"}', values: "0x20"}
    alert_rule_test:
      - eval_time: 3m
        alertname: QuorateNoQuorum
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: a cannot reach a majority of its cluster
              description: >-
                It cannot be elected. If all nodes report this, too many are
                down.
      - eval_time: 1m
        alertname: QuorateStorageFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: b}
            exp_annotations:
              summary: "b: the disk failed, or the node has withdrawn"
              description: It neither votes nor becomes master. Run quorate status there to see why, and what to do.
      - eval_time: 3m
        alertname: QuorateStorageFull
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: c}
            exp_annotations:
              summary: "c: its state cannot be written"
              description: It does not vote until space is free again, and then resumes by itself.
      - eval_time: 6m
        alertname: QuorateStorageNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "a: the disk that holds its state is nearly full"
              description: Make room before votes and edits need it.
      - eval_time: 3m
        alertname: QuorateOneWayLink
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a, peer: b}
            exp_annotations:
              summary: b receives nothing from a
              description: The link works one way only. Look at firewalls, routes and addresses.
      - eval_time: 3m
        alertname: QuorateNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: quorate-shop, instance: c}
            exp_annotations:
              summary: c does not answer
              description: >-
                Its daemon is down, or `http` in its node.yaml is off or at another address.
      - eval_time: 3m
        alertname: QuorateBadNodeYaml
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "a: reloading node.yaml failed"
              description: The daemon keeps its previous settings, and would not start with this file.

  - name: A master that hears only just enough is told of, and a cluster of two is not
    interval: 1m
    input_series:
      - {series: 'quorate_is_master{job="shop", instance="a"}', values: "1x20"}
      - {series: 'quorate_voters{job="shop", instance="a"}', values: "3x20"}
      - {series: 'quorate_voters_heard{job="shop", instance="a"}', values: "2x20"}
      - {series: 'quorate_voters_needed{job="shop", instance="a"}', values: "2x20"}
      - {series: 'quorate_is_master{job="mail", instance="b"}', values: "1x20"}
      - {series: 'quorate_voters{job="mail", instance="b"}', values: "2x20"}
      - {series: 'quorate_voters_heard{job="mail", instance="b"}', values: "2x20"}
      - {series: 'quorate_voters_needed{job="mail", instance="b"}', values: "2x20"}
    alert_rule_test:
      - eval_time: 10m
        alertname: QuorateNoSpareVoter
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "shop: one more lost voter would leave no master"
              description: The master reaches only as many voters as it needs. Bring the others back.

  - name: Terms, stalls, hooks, disks and documents are seen over time
    interval: 1m
    input_series:
      - {series: 'quorate_term{job="shop", instance="a"}', values: "1 2 3 4 5 6 6x20"}
      - {series: 'quorate_term{job="shop", instance="b"}', values: "1 1 2 2x30"}
      - {series: 'quorate_scheduler_stalls_total{job="shop", instance="a"}', values: "0 2 4 6x20"}
      - series: 'quorate_hook_runs_total{job="shop", instance="a", hook="master", result="failed"}'
        values: "0 0 1x20"
      - series: 'quorate_hook_runs_total{job="shop", instance="a", hook="master", result="ok"}'
        values: "0 0 9x20"
      - {series: 'quorate_state_fsync_seconds_bucket{job="shop", instance="a", le="0.25"}', values: "0+1x30"}
      - {series: 'quorate_state_fsync_seconds_bucket{job="shop", instance="a", le="0.5"}', values: "0+9x30"}
      - {series: 'quorate_state_fsync_seconds_bucket{job="shop", instance="a", le="+Inf"}', values: "0+9x30"}
      - {series: 'quorate_config_version{job="shop", instance="a"}', values: "7x30"}
      - {series: 'quorate_config_version{job="shop", instance="b"}', values: "9x30"}
      - {series: 'quorate_config_version{job="mail", instance="c"}', values: "3x30"}
      - {series: 'quorate_healthy{job="shop", instance="b"}', values: "0x30"}
      - {series: 'quorate_maintenance{job="shop", instance="b"}', values: "1x300"}
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateTermsRise
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "a: the master changed more than three times in ten minutes"
              description: >-
                `quorate history` shows each master, and why each mastership ended. A link that loses
                packets, a disk that stands still or a machine that is starved are usual.
      - eval_time: 5m
        alertname: QuorateStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "a: the election loop stalled repeatedly"
              description: >-
                The machine is starved, swaps, or is paused by its hypervisor. This can end a mastership.
      - eval_time: 5m
        alertname: QuorateHookFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a, hook: master, result: failed}
            exp_annotations:
              summary: "a: hook master failed"
              description: The log of its daemon has the hook's last line.
      - eval_time: 20m
        alertname: QuorateSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: "a: writes of its state take 0.47 s"
              description: Elections wait for that disk. Put the state directory on a faster one.
      - eval_time: 10m
        alertname: QuorateConfigBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a}
            exp_annotations:
              summary: a has an older cluster.yaml than others
              description: It is cut off, or it cannot write the newer one.
      - eval_time: 10m
        alertname: QuorateUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: b}
            exp_annotations:
              summary: b is not eligible to be master
              description: "`quorate status` there shows why."
      - {eval_time: 3h, alertname: QuorateMaintenance, exp_alerts: []}
      - eval_time: 4h10m
        alertname: QuorateMaintenance
        exp_alerts:
          - exp_labels: {severity: info, job: shop}
            exp_annotations:
              summary: "shop: maintenance has been on for four hours"
              description: A lost master is not replaced until `quorate maintenance off`.

  - name: Checks alert once, and not if silenced, unknown to one node, or waiting for a first beat
    interval: 1m
    input_series:
      - {series: 'quorate_check_state{job="shop", instance="a", check="db", state="down"}', values: "1x20"}
      - {series: 'quorate_check_state{job="shop", instance="b", check="db", state="down"}', values: "1x20"}
      - {series: 'quorate_check_silenced{job="shop", instance="a", check="db"}', values: "0x20"}
      - {series: 'quorate_check_state{job="shop", instance="a", check="old", state="down"}', values: "1x20"}
      - {series: 'quorate_check_silenced{job="shop", instance="a", check="old"}', values: "1x20"}
      - {series: 'quorate_check_state{job="shop", instance="a", check="tls", state="warning"}', values: "1x20"}
      - {series: 'quorate_check_state{job="shop", instance="a", check="gateway", state="unknown"}', values: "1x20"}
      - {series: 'quorate_check_state{job="shop", instance="b", check="web", state="unknown"}', values: "1x20"}
      - {series: 'quorate_check_up{job="shop", instance="a", check="web"}', values: "1x20"}
      - {series: 'quorate_check_state{job="shop", instance="a", check="backup", state="unknown"}', values: "1x20"}
      - {series: 'quorate_check_info{job="shop", instance="a", check="backup", kind="beat"}', values: "1x20"}
      - {series: 'quorate_contact_failures{job="shop", instance="a", contact="ops"}', values: "3x20"}
      - {series: 'quorate_contact_failures{job="shop", instance="a", contact="phone"}', values: "0x20"}
      - {series: 'quorate_probe_errors{job="shop", instance="a"}', values: "0x20"}
      - {series: 'quorate_probe_errors{job="shop", instance="b"}', values: "2x20"}
    alert_rule_test:
      - {eval_time: 1m, alertname: QuorateCheckDown, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateCheckDown
        exp_alerts:
          - exp_labels: {severity: info, job: shop, check: db}
            exp_annotations:
              summary: "shop: db is down"
              description: quorate alerts its own contacts. `quorate incidents` has the reason.
      - {eval_time: 1m, alertname: QuorateCheckWarning, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateCheckWarning
        exp_alerts:
          - exp_labels: {severity: info, job: shop, check: tls}
            exp_annotations:
              summary: "shop: tls has a warning"
              description: It works, but is slow or expires soon. `quorate check list` has the reason.
      - {eval_time: 1m, alertname: QuorateCheckUnknown, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateCheckUnknown
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, check: gateway}
            exp_annotations:
              summary: "shop: no node can judge gateway"
              description: An outage would go unnoticed. `quorate check list` says why.
      - {eval_time: 1m, alertname: QuorateContactFailing, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateContactFailing
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, contact: ops}
            exp_annotations:
              summary: "shop: alerts do not reach ops"
              description: Correct the contact, then try it with `quorate contact test`.
      - {eval_time: 1m, alertname: QuorateCannotProbe, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateCannotProbe
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: b}
            exp_annotations:
              summary: "b cannot probe all its checks"
              description: Fewer nodes judge them. `quorate doctor` there says why.

  - name: A service alerts once if it runs nowhere or cannot move, and not if it moves or is stopped
    interval: 1m
    input_series:
      - {series: 'quorate_service_up{job="shop", instance="a", service="web"}', values: "0x20"}
      - {series: 'quorate_service_up{job="shop", instance="b", service="web"}', values: "0x20"}
      - {series: 'quorate_service_stopped{job="shop", instance="a", service="web"}', values: "0x20"}
      - {series: 'quorate_service_up{job="shop", instance="a", service="old"}', values: "0x20"}
      - {series: 'quorate_service_stopped{job="shop", instance="a", service="old"}', values: "1x20"}
      - {series: 'quorate_service_up{job="shop", instance="a", service="moved"}', values: "1x14 0 1x5"}
      - {series: 'quorate_service_up{job="mail", instance="c", service="smtp"}', values: "0x20"}
      - {series: 'quorate_suspended{job="mail", instance="c"}', values: "1x20"}
      - {series: 'quorate_voters{job="shop", instance="a"}', values: "3x20"}
      - {series: 'quorate_voters{job="shop", instance="b"}', values: "3x20"}
      - {series: 'quorate_service_here{job="shop", instance="a", service="db"}', values: "1x20"}
      - {series: 'quorate_service_ready_nodes{job="shop", instance="a", service="db"}', values: "0x20"}
      - {series: 'quorate_service_here{job="shop", instance="b", service="db"}', values: "0x20"}
      - {series: 'quorate_service_ready_nodes{job="shop", instance="b", service="db"}', values: "0x20"}
      - {series: 'quorate_voters{job="alone", instance="d"}', values: "1x20"}
      - {series: 'quorate_service_here{job="alone", instance="d", service="db"}', values: "1x20"}
      - {series: 'quorate_service_ready_nodes{job="alone", instance="d", service="db"}', values: "0x20"}
    alert_rule_test:
      - {eval_time: 1m, alertname: QuorateServiceDown, exp_alerts: []}
      - eval_time: 15m45s
        alertname: QuorateServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, service: web}
            exp_annotations:
              summary: "shop: the service web runs nowhere"
              description: "`quorate service list` on any node says why."
      - {eval_time: 10m, alertname: QuorateServiceCannotMove, exp_alerts: []}
      - eval_time: 16m
        alertname: QuorateServiceCannotMove
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: a, service: db}
            exp_annotations:
              summary: "shop: no other node could run the service db"
              description: "`quorate service list` says what keeps each node from it."
