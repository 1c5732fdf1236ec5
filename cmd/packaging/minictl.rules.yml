# Prometheus alerts for the metrics that minictl daemon --metrics-addr serves. In prometheus.yml:
#
#   rule_files: [/usr/share/minictl/minictl.rules.yml]
#
# Every host exports its own view of the cluster, so cluster-wide rules aggregate with max. Workers export nothing
# about services, certificates, copies or elections, so scrape at least one manager.
groups:
  - name: minictl
    rules:
      - alert: MinictlHostDown
        expr: max by (host) (minictl_host_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.host }} is down"
          description: "No other host can reach it. Its containers cannot be reached."
      - alert: MinictlNobodyDecides
        expr: max(minictl_leader_known) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          description: "Containers keep running, but nothing can be deployed, a lost host's replicas are not replaced, and schedules wait. minictl cluster status says what to do."
      - alert: MinictlElections
        expr: max(increase(minictl_elections_total[1h])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The cluster keeps electing new leaders"
          description: "{{ $value | humanize }} elections within an hour: hosts are overloaded, or the network between them is."
      - alert: MinictlErrors
        expr: max(minictl_findings{severity="error"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster reports errors"
          description: "minictl cluster status lists them with their cures."
      - alert: MinictlProblem
        # One alert for each kind of cause, and none for its consequences.
        expr: max by (code) (minictl_problems{severity!="note", explained="false"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has the problem {{ $labels.code }}"
          description: "minictl cluster status has the details and the cure."
      - alert: MinictlPathLoss
        # A host that is down has its own alert.
        expr: minictl_path_loss_ratio > 0.05 and on (instance, host) minictl_host_up == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the probes from {{ $labels.instance }} to {{ $labels.host }} are lost"
          description: "Connections between their containers are slow or fail. Run minictl doctor, and check the link."
      - alert: MinictlRecordsStale
        expr: max by (host) (minictl_records_age_seconds) > 60
        labels: {severity: warning}
        annotations:
          summary: "Host {{ $labels.host }} has stale container names and addresses"
          description: "It is up but does not acknowledge changes. Run minictl doctor."
      - alert: MinictlServiceLacksReplicas
        # A host that is cut off sees only its own replicas, so it is asked only if no host has a leader.
        expr: >-
          (max by (service) (minictl_service_replicas_wanted - minictl_service_replicas_running and on (instance) minictl_leader_known == 1)
          or min by (service) (minictl_service_replicas_wanted - minictl_service_replicas_running)) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} lacks {{ $value }} replicas"
          description: "minictl service ps --no-trunc {{ $labels.service }} says why."
      - alert: MinictlJobFailed
        expr: (max by (service) (minictl_job_failed and on (instance) minictl_leader_known == 1) or max by (service) (minictl_job_failed)) > 0
        labels: {severity: warning}
        annotations:
          summary: "The last run of job {{ $labels.service }} has failed"
          description: "minictl cluster status says why, and minictl service trigger {{ $labels.service }} runs it again."
      - alert: MinictlJobHeldUp
        expr: (max by (service) (minictl_job_held_up and on (instance) minictl_leader_known == 1) or max by (service) (minictl_job_held_up)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.service }} is held up"
          description: "minictl cluster status says why."
      - alert: MinictlCopyLate
        # A host that is cut off hears of no new copies, so here too it is asked only if no host has a leader.
        expr: (max by (volume) (minictl_volume_copy_late and on (instance) minictl_leader_known == 1) or max by (volume) (minictl_volume_copy_late)) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The copy of volume {{ $labels.volume }} is late"
          description: "More than its schedule allows would be lost with its host. minictl volume copies shows the newest."
      - alert: MinictlCopyFailed
        expr: (max by (volume) (minictl_volume_copy_failed and on (instance) minictl_leader_known == 1) or max by (volume) (minictl_volume_copy_failed)) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Copying volume {{ $labels.volume }} has failed"
          description: "minictl volume copies says why."
      - alert: MinictlCertificateExpires
        # A host that is cut off hears of no renewal, so one host that knows better is enough.
        expr: min by (name) (minictl_certificate_expiring) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.name }} expires soon, or has expired"
          description: "minictl doctor {{ $labels.name }} says why it was not replaced."
      - alert: MinictlCertificateMissing
        expr: max by (name) (minictl_certificate_expiry_timestamp_seconds) < time()
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} has no valid certificate"
          description: "Browsers refuse the site. minictl doctor {{ $labels.name }} says why."
      - alert: MinictlProxyDown
        expr: minictl_proxy_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer on ports 80 and 443"
          description: "minictl cluster status says why."
      - alert: MinictlRouteFailing
        expr: max by (route) (minictl_route_failing) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Visitors of {{ $labels.route }} are not served"
          description: "minictl doctor {{ $labels.route }} says why."
      - alert: MinictlRouteErrors
        expr: sum by (route) (rate(minictl_route_errors_total[5m])) / sum by (route) (rate(minictl_route_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No replica answers {{ $value | humanizePercentage }} of the requests for {{ $labels.route }}"
          description: "minictl doctor {{ $labels.route }} says why."
      - alert: MinictlContainerUnhealthy
        expr: minictl_containers_health{health="unhealthy"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} containers on {{ $labels.instance }} are unhealthy"
          description: "minictl cluster status names them."
      - alert: MinictlContainerRestarts
        expr: increase(minictl_container_restarts_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "Containers on {{ $labels.instance }} keep restarting"
          description: "{{ $value | humanize }} restarts within 15 minutes. minictl cluster status names them."
      - alert: MinictlOutOfMemory
        expr: increase(minictl_container_exits_total{how="out_of_memory"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A container on {{ $labels.instance }} ran out of memory"
          description: "The kernel killed it. minictl ps -a shows which one exited with 137."
      - alert: MinictlDiskFull
        expr: minictl_disk_free_bytes / minictl_disk_size_bytes < 0.05 and minictl_disk_free_bytes < 10 * 1024^3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "minictl system df shows what uses the space; minictl system prune removes unused data."
      - alert: MinictlNamesFail
        expr: rate(minictl_dns_errors_total{reason!="malformed"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Containers on {{ $labels.instance }} cannot look up names"
          description: "The reason is {{ $labels.reason }}. Container names still resolve."
