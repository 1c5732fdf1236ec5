# What fires which alert, for promtool test rules. Three hosts are asked; h3 dies.
rule_files: [../../../../packaging/minictl.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'minictl_host_up{host="h1",instance="h1"}', values: '1x30'}
      - {series: 'minictl_host_up{host="h3",instance="h1"}', values: '1x5 0x25'}
      - {series: 'minictl_host_up{host="h3",instance="h2"}', values: '1x5 0x25'}
      - {series: 'minictl_leader_known{instance="h1"}', values: '1x30'}
      - {series: 'minictl_leader_known{instance="h2"}', values: '0x30'}
      - {series: 'minictl_service_replicas_wanted{service="web",instance="h1"}', values: '3x30'}
      - {series: 'minictl_service_replicas_running{service="web",instance="h1"}', values: '3x5 2x25'}
      - {series: 'minictl_service_replicas_wanted{service="web",instance="h2"}', values: '3x30'}
      - {series: 'minictl_service_replicas_running{service="web",instance="h2"}', values: '0x30'} # h2 is cut off
      - {series: 'minictl_containers_health{health="unhealthy",instance="h1"}', values: '0x5 1x25'}
      - {series: 'minictl_container_restarts_total{instance="h1"}', values: '0+1x30'}
      - {series: 'minictl_disk_free_bytes{instance="h1"}', values: '1000000000x30'}
      - {series: 'minictl_disk_size_bytes{instance="h1"}', values: '100000000000x30'}
      - {series: 'minictl_disk_free_bytes{instance="h2"}', values: '100000000000x30'}
      - {series: 'minictl_disk_size_bytes{instance="h2"}', values: '10000000000000x30'}
      - {series: 'minictl_findings{severity="error",instance="h1"}', values: '0x5 1x25'}
      - {series: 'minictl_records_age_seconds{host="h2",instance="h1"}', values: '0x5 0+60x25'}
      - {series: 'minictl_host_up{host="h2",instance="h1"}', values: '1x30'}
      - {series: 'minictl_path_loss_ratio{host="h2",instance="h1"}', values: '0.01x5 0.2x25'}
      - {series: 'minictl_path_loss_ratio{host="h3",instance="h1"}', values: '0x5 1x25'}
    alert_rule_test:
      - {eval_time: 12m, alertname: MinictlPathLoss, exp_alerts: []}
      - eval_time: 20m
        alertname: MinictlPathLoss
        exp_alerts:
          - exp_labels: {severity: warning, host: h2, instance: h1}
            exp_annotations:
              summary: "20% of the probes from h1 to h2 are lost"
              description: "Connections between their containers are slow or fail. Run minictl doctor, and check the link."
      - {eval_time: 10m, alertname: MinictlErrors, exp_alerts: []}
      - eval_time: 20m
        alertname: MinictlErrors
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The cluster reports errors"
              description: "minictl cluster status lists them with their cures."
      - {eval_time: 4m, alertname: MinictlRecordsStale, exp_alerts: []}
      - eval_time: 20m
        alertname: MinictlRecordsStale
        exp_alerts:
          - exp_labels: {severity: warning, host: h2}
            exp_annotations:
              summary: "Host h2 has stale container names and addresses"
              description: "It is up but does not acknowledge changes. Run minictl doctor."
      - {eval_time: 4m, alertname: MinictlHostDown, exp_alerts: []}
      - eval_time: 20m
        alertname: MinictlHostDown
        exp_alerts:
          - exp_labels: {severity: critical, host: h3}
            exp_annotations:
              summary: "Host h3 is down"
              description: "No other host can reach it. Its containers cannot be reached."
      - {eval_time: 20m, alertname: MinictlNobodyDecides, exp_alerts: []}
      - eval_time: 20m
        alertname: MinictlServiceLacksReplicas
        exp_alerts:
          - exp_labels: {severity: critical, service: web}
            exp_annotations:
              summary: "Service web lacks 1 replicas"
              description: "minictl service ps --no-trunc web says why."
      - eval_time: 20m
        alertname: MinictlContainerUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, health: unhealthy, instance: h1}
            exp_annotations:
              summary: "1 containers on h1 are unhealthy"
              description: "minictl cluster status names them."
      - eval_time: 20m
        alertname: MinictlContainerRestarts
        exp_alerts:
          - exp_labels: {severity: warning, instance: h1}
            exp_annotations:
              summary: "Containers on h1 keep restarting"
              description: "15 restarts within 15 minutes. minictl cluster status names them."
      - eval_time: 20m
        alertname: MinictlDiskFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: h1}
            exp_annotations:
              summary: "1% of the disk of h1 is free"
              description: "minictl system df shows what uses the space; minictl system prune removes unused data."
  # h2 is cut off, and has missed that "mended" has run since.
  - interval: 1m
    input_series:
      - {series: 'minictl_leader_known{instance="h1"}', values: 1x10}
      - {series: 'minictl_leader_known{instance="h2"}', values: 0x10}
      - {series: 'minictl_job_failed{instance="h1",service="mended"}', values: 0x10}
      - {series: 'minictl_job_failed{instance="h2",service="mended"}', values: 1x10}
      - {series: 'minictl_job_failed{instance="h1",service="dump"}', values: 1x10}
      - {series: 'minictl_job_held_up{instance="h1",service="slow"}', values: 1x10}
    alert_rule_test:
      - eval_time: 6m
        alertname: MinictlJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, service: dump}
            exp_annotations:
              summary: "The last run of job dump has failed"
              description: "minictl cluster status says why, and minictl service trigger dump runs it again."
      - eval_time: 6m
        alertname: MinictlJobHeldUp
        exp_alerts:
          - exp_labels: {severity: warning, service: slow}
            exp_annotations:
              summary: "Job slow is held up"
              description: "minictl cluster status says why."
  # h2 is cut off, and takes every copy for late. Only it knows of "alone".
  - interval: 1m
    input_series:
      - {series: 'minictl_leader_known{instance="h1"}', values: 1x10}
      - {series: 'minictl_leader_known{instance="h2"}', values: 0x10}
      - {series: 'minictl_volume_copy_late{instance="h1",volume="fine",host="h1"}', values: 0x10}
      - {series: 'minictl_volume_copy_late{instance="h2",volume="fine",host="h1"}', values: 1x10}
      - {series: 'minictl_volume_copy_late{instance="h1",volume="pg",host="h2"}', values: 1x10}
      - {series: 'minictl_volume_copy_failed{instance="h1",volume="fine",host="h1"}', values: 0x4 1 0x4}
      - {series: 'minictl_volume_copy_failed{instance="h2",volume="alone",host="h2"}', values: 1x10}
    alert_rule_test:
      - eval_time: 5m
        alertname: MinictlCopyLate
        exp_alerts:
          - exp_labels: {severity: warning, volume: pg}
            exp_annotations:
              summary: "The copy of volume pg is late"
              description: "More than its schedule allows would be lost with its host. minictl volume copies shows the newest."
      - eval_time: 5m
        alertname: MinictlCopyFailed
        exp_alerts:
          - exp_labels: {severity: warning, volume: alone}
            exp_annotations:
              summary: "Copying volume alone has failed"
              description: "minictl volume copies says why."
  # h2 is cut off, and has missed a renewal and a first certificate.
  - interval: 1m
    input_series:
      - {series: 'minictl_certificate_expiring{instance="h1",name="renewed.com"}', values: 0x15}
      - {series: 'minictl_certificate_expiring{instance="h2",name="renewed.com"}', values: 1x15}
      - {series: 'minictl_certificate_expiring{instance="h1",name="old.com"}', values: 1x15}
      - {series: 'minictl_certificate_expiry_timestamp_seconds{instance="h1",name="new.com"}', values: 9000000x15}
      - {series: 'minictl_certificate_expiry_timestamp_seconds{instance="h2",name="new.com"}', values: 0x15}
      - {series: 'minictl_certificate_expiry_timestamp_seconds{instance="h1",name="none.com"}', values: 0x15}
      - {series: 'minictl_proxy_up{instance="h1"}', values: 1x10 0 1x3}
      - {series: 'minictl_proxy_up{instance="h2"}', values: 0x15}
      - {series: 'minictl_route_requests_total{instance="h1",route="a.com",code="2xx"}', values: 0+90x15}
      - {series: 'minictl_route_requests_total{instance="h2",route="a.com",code="5xx"}', values: 0+10x15}
      - {series: 'minictl_route_failing{instance="h1",route="a.com"}', values: 1x15}
      - {series: 'minictl_route_failing{instance="h1",route="idle.com"}', values: 0x15}
      - {series: 'minictl_route_errors_total{instance="h2",route="a.com"}', values: 0+10x15}
      - {series: 'minictl_route_requests_total{instance="h1",route="idle.com",code="2xx"}', values: 0x15}
      - {series: 'minictl_route_errors_total{instance="h1",route="idle.com"}', values: 0x15}
    alert_rule_test:
      - eval_time: 12m
        alertname: MinictlCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, name: old.com}
            exp_annotations:
              summary: "The certificate of old.com expires soon, or has expired"
              description: "minictl doctor old.com says why it was not replaced."
      - eval_time: 12m
        alertname: MinictlCertificateMissing
        exp_alerts:
          - exp_labels: {severity: critical, name: none.com}
            exp_annotations:
              summary: "none.com has no valid certificate"
              description: "Browsers refuse the site. minictl doctor none.com says why."
      - eval_time: 11m
        alertname: MinictlProxyDown
        exp_alerts:
          - exp_labels: {severity: critical, instance: h2}
            exp_annotations:
              summary: "h2 does not answer on ports 80 and 443"
              description: "minictl cluster status says why."
      - eval_time: 12m
        alertname: MinictlRouteFailing
        exp_alerts:
          - exp_labels: {severity: critical, route: a.com}
            exp_annotations:
              summary: "Visitors of a.com are not served"
              description: "minictl doctor a.com says why."
      - eval_time: 12m
        alertname: MinictlRouteErrors
        exp_alerts:
          - exp_labels: {severity: critical, route: a.com}
            exp_annotations:
              summary: "No replica answers 10% of the requests for a.com"
              description: "minictl doctor a.com says why."
  - interval: 1m
    input_series:
      - {series: 'minictl_problems{code="host-down",severity="error",explained="false",instance="h1"}', values: '1x10'}
      - {series: 'minictl_problems{code="host-down",severity="error",explained="false",instance="h2"}', values: '1x10'}
      - {series: 'minictl_problems{code="service-lost",severity="error",explained="true",instance="h1"}', values: '3x10'}
      - {series: 'minictl_problems{code="in-clear",severity="note",explained="false",instance="h1"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: MinictlProblem, exp_alerts: []}
      - eval_time: 6m
        alertname: MinictlProblem
        exp_alerts:
          - exp_labels: {severity: warning, code: host-down}
            exp_annotations:
              summary: "The cluster has the problem host-down"
              description: "minictl cluster status has the details and the cure."
