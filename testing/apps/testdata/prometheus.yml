x-exporter: &exporter
  image: busybox
  command: [sh, -c, "echo answer 42 >/tmp/metrics && exec httpd -f -h /tmp"]

services:
  server:
    image: prometheus
    command: [--config.file=/scrape.yml, --storage.tsdb.path=/tmp]
    configs: [scrape.yml]
    ports: ["9090:9090"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]

  app:
    <<: *exporter
    deploy: {replicas: 2}

  node:
    <<: *exporter
    ports: [{target: 80, published: 9100, mode: host}]
    deploy: {mode: global}

configs:
  scrape.yml: {file: scrape.yml}
