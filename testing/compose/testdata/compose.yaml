# One service for each restart policy, with and without data, a health check, a port and a container name. See also services.go.
name: shop

x-app: &app
  image: app
  pull_policy: never
  mem_limit: 32m
  memswap_limit: 32m

x-check: &check
  test: [CMD, app, check]
  interval: 2s
  timeout: 20s
  retries: 3

services:
  api:
    <<: *app
    environment: {SERVICE: api, VERSION: "${VERSION_api:-0}"}
    healthcheck: *check
    ports: ["8081:80"]
  cache:
    <<: *app
    environment: {SERVICE: cache, VERSION: "${VERSION_cache:-0}"}
    restart: always
    container_name: the-cache
    ports: ["127.0.0.1:8082:80"]
  cron:
    <<: *app
    environment: {SERVICE: cron, VERSION: "${VERSION_cron:-0}"}
    restart: unless-stopped
    command: [app, tick]
  db:
    <<: *app
    environment: {SERVICE: db, VERSION: "${VERSION_db:-0}"}
    restart: always
    healthcheck: *check
    volumes: ["data:/data"]
  web:
    <<: *app
    environment: {SERVICE: web, VERSION: "${VERSION_web:-0}"}
    restart: unless-stopped
    ports: ["8080:80"]
  worker:
    <<: *app
    environment: {SERVICE: worker, VERSION: "${VERSION_worker:-0}"}
    restart: on-failure:2
  peer:
    <<: *app
    environment: {SERVICE: peer, VERSION: "0"}
    restart: always
    ports: ["8089:80"]

volumes:
  data:
