global: {scrape_interval: 2s}

scrape_configs:
  - job_name: nodes
    dockerswarm_sd_configs: [{host: "unix:///var/run/docker.sock", refresh_interval: 2s, role: nodes, port: 9100}]

  - job_name: services
    dockerswarm_sd_configs: [{host: "unix:///var/run/docker.sock", refresh_interval: 2s, role: services}]
    relabel_configs:
      - {action: keep, source_labels: [__meta_dockerswarm_service_name], regex: prometheus_app}

  - job_name: tasks
    dockerswarm_sd_configs: [{host: "unix:///var/run/docker.sock", refresh_interval: 2s, role: tasks}]
    relabel_configs:
      - {action: keep, source_labels: [__meta_dockerswarm_service_name], regex: prometheus_app}
      - {action: keep, source_labels: [__meta_dockerswarm_task_desired_state], regex: running}

  - job_name: host-ports
    dockerswarm_sd_configs: [{host: "unix:///var/run/docker.sock", refresh_interval: 2s, role: tasks}]
    relabel_configs:
      - {action: keep, source_labels: [__meta_dockerswarm_network_name], regex: ""}
