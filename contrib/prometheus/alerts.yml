# Alerts about clusters of quorate, for Prometheus. Load it with `rule_files:`; alerts-test.yml
# tests it: promtool test rules contrib/prometheus/alerts-test.yml
#
# The rules group by `job`: give every cluster a job of its own whose name has `quorate` in it, and
# scrape all its nodes.
# Times fit the default timing (dead_after 4 s) and a scrape every minute, Prometheus' default, or more
# often.
groups:
  - name: quorate
    rules:
      - alert: QuorateTwoMasters
        # Nodes are scraped at different moments, so after a handover the old and the new master
        # may both have the value 1, or both 0, until the next scrape. `for` is two scrapes: with
        # a scrape every 15 s, 30s is enough here and below.
        expr: sum by (job) (quorate_is_master) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} nodes report that they are master"
          description: >-
            Writes may conflict. Stop one of them now, keep its
            state directory and its log, and compare `quorate history` of all nodes.

      - alert: QuorateNoMaster
        # `quorate maintenance on --stop` wants it so.
        expr: sum by (job) (quorate_is_master) == 0 unless max by (job) (quorate_suspended) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: there is no master"
          description: >-
            `quorate status` on any node shows which nodes are reachable and what keeps them from
            electing; `quorate doctor` says where to look.

      - alert: QuorateNoQuorum
        expr: quorate_has_quorum == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of its cluster"
          description: >-
            It cannot be elected. If all nodes report this, too many are down.

      - alert: QuorateNotFenced
        expr: max by (job) (quorate_unfenced_nodes) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: a lost master is not fenced"
          description: >-
            The hook `fence` keeps failing. `quorate doctor` names the node and says what to do.

      - alert: QuorateNodeDown
        expr: up{job=~".*quorate.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: >-
            Its daemon is down, or `http` in its node.yaml is off or at another address.

      - alert: QuorateNoSpareVoter
        expr: quorate_is_master == 1 and quorate_voters_heard <= quorate_voters_needed and quorate_voters > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: one more lost voter would leave no master"
          description: The master reaches only as many voters as it needs. Bring the others back.

      - alert: QuorateOneWayLink
        expr: quorate_peer_up == 1 and quorate_peer_hears_back == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} receives nothing from {{ $labels.instance }}"
          description: The link works one way only. Look at firewalls, routes and addresses.

      - alert: QuorateTermsRise
        expr: changes(quorate_term[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the master changed more than three times in ten minutes"
          description: >-
            `quorate history` shows each master, and why each mastership ended. A link that loses
            packets, a disk that stands still or a machine that is starved are usual.

      - alert: QuorateStorageFailed
        expr: quorate_storage_failed == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk failed, or the node has withdrawn"
          description: It neither votes nor becomes master. Run quorate status there to see why, and what to do.

      - alert: QuorateStorageFull
        expr: quorate_storage_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: its state cannot be written"
          description: It does not vote until space is free again, and then resumes by itself.

      - alert: QuorateStorageNearlyFull
        expr: quorate_storage_free_bytes < 64 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk that holds its state is nearly full"
          description: Make room before votes and edits need it.

      - alert: QuorateSlowDisk
        expr: >-
          histogram_quantile(0.9, sum by (instance, job, le)
          (rate(quorate_state_fsync_seconds_bucket[10m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: writes of its state take {{ printf \"%.2f\" $value }} s"
          description: Elections wait for that disk. Put the state directory on a faster one.

      - alert: QuorateStalls
        expr: increase(quorate_scheduler_stalls_total[10m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the election loop stalled repeatedly"
          description: >-
            The machine is starved, swaps, or is paused by its hypervisor. This can end a mastership.

      - alert: QuorateUnhealthy
        expr: quorate_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not eligible to be master"
          description: "`quorate status` there shows why."

      - alert: QuorateHookFailed
        expr: increase(quorate_hook_runs_total{result=~"failed|timed-out"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: hook {{ $labels.hook }} {{ $labels.result }}"
          description: The log of its daemon has the hook's last line.

      - alert: QuorateConfigBehind
        expr: quorate_config_version < on (job) group_left max by (job) (quorate_config_version)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has an older cluster.yaml than others"
          description: It is cut off, or it cannot write the newer one.

      - alert: QuorateBadNodeYaml
        expr: quorate_config_last_reload_success == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: reloading node.yaml failed"
          description: The daemon keeps its previous settings, and would not start with this file.

      - alert: QuorateMaintenance
        expr: max by (job) (quorate_maintenance) == 1
        for: 4h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }}: maintenance has been on for four hours"
          description: A lost master is not replaced until `quorate maintenance off`.

  # These series exist only if cluster.yaml has checks.
  - name: quorate-checks
    rules:
      - alert: QuorateCheckDown
        expr: >-
          max by (job, check, check_node) (quorate_check_state{state="down"})
          unless max by (job, check, check_node) (quorate_check_silenced) == 1
        for: 2m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.check }} is down"
          description: quorate alerts its own contacts. `quorate incidents` has the reason.

      - alert: QuorateCheckWarning
        expr: >-
          max by (job, check, check_node) (quorate_check_state{state="warning"})
          unless max by (job, check, check_node) (quorate_check_silenced) == 1
        for: 2m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.check }} has a warning"
          description: It works, but is slow or expires soon. `quorate check list` has the reason.

      - alert: QuorateCheckUnknown
        expr: >-
          max by (job, check, check_node) (quorate_check_state{state="unknown"})
          unless on (job, check, check_node) quorate_check_up
          unless on (job, check) quorate_check_info{kind="beat"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no node can judge {{ $labels.check }}"
          description: An outage would go unnoticed. `quorate check list` says why.

      - alert: QuorateContactFailing
        expr: max by (job, contact) (quorate_contact_failures) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: alerts do not reach {{ $labels.contact }}"
          description: Correct the contact, then try it with `quorate contact test`.

      - alert: QuorateCannotProbe
        expr: quorate_probe_errors > 0 or quorate_probe_isolated == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot probe all its checks"
          description: Fewer nodes judge them. `quorate doctor` there says why.

  # These series exist only if a node has service files.
  - name: quorate-services
    rules:
      - alert: QuorateServiceDown
        expr: >-
          max by (job, service) (quorate_service_up) == 0
          unless max by (job, service) (quorate_service_stopped) == 1
          unless on (job) max by (job) (quorate_suspended) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the service {{ $labels.service }} runs nowhere"
          description: "`quorate service list` on any node says why."

      - alert: QuorateServiceCannotMove
        expr: >-
          quorate_service_ready_nodes == 0 and quorate_service_here == 1
          and on (job, instance) quorate_voters > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no other node could run the service {{ $labels.service }}"
          description: "`quorate service list` says what keeps each node from it."
