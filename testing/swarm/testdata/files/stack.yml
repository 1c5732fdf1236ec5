version: "3.8"
services:
  web:
    image: app:1
    ports: ["8300:8080"]
    networks: [default, back]
    environment: {ROLE: web}
    secrets: [key]
    deploy:
      replicas: 2
      labels: {tier: front}
      update_config: {monitor: 500ms, order: start-first, parallelism: 2}
  db:
    image: app:1
    networks:
      back: {aliases: [database]}
    volumes: ["data:/mnt/data"]
    configs: [{source: settings, target: /run/secrets/settings}]
    deploy:
      endpoint_mode: dnsrr
      restart_policy: {condition: on-failure}
      resources: {limits: {memory: 64M}}
networks:
  back: {internal: true}
volumes:
  data:
secrets:
  key: {file: text}
configs:
  settings: {file: text}
