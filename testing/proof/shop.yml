# The compose file of the daily walk. The walk writes .env, and copies the program in app beside this file.
# PROOF_SERVICE and VERSION mark the processes for the census.
name: shop

x-app: &app
  image: shop
  secrets: [key]

x-update: &update {order: start-first, monitor: 500ms}

services:
  db:
    image: shop-base
    build: {context: ., target: base}
    command: [db]
    restart: always
    environment: {PROOF_SERVICE: shop_db, VERSION: "${DB_VERSION}", WALK: "${WALK}"}
    volumes: ["orders:/data"]
    healthcheck: {test: [CMD, /app, ping], start_period: 5m, start_interval: 200ms}
    deploy:
      update_config: {monitor: 500ms}

  migrate:
    <<: *app
    command: [migrate]
    environment: {WALK: "${WALK}"}
    depends_on:
      db: {condition: service_healthy}

  web:
    <<: *app
    build:
      context: .
      args: {VERSION: "${VERSION}", BROKEN: "${BROKEN}"}
    command: [web]
    restart: always
    environment: {PROOF_SERVICE: shop_web, WALK: "${WALK}"}
    x-routes: ["http://shop.test:8000"]
    volumes: ["uploads:/data"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    deploy:
      replicas: ${WEBS}
      update_config: *update

  worker:
    <<: *app
    command: [worker]
    restart: always
    stop_grace_period: 10m # longer than the walk's patience
    environment: {PROOF_SERVICE: shop_worker, WALK: "${WALK}"}
    volumes: ["uploads:/data"]
    depends_on: [web]
    deploy: {update_config: *update}

  docs: # has no restart policy
    image: shop-base
    command: [docs]
    environment: {PROOF_SERVICE: shop_docs, VERSION: "0", WALK: "${WALK}"}
    x-routes: ["http://docs.test:8000"]
    deploy: {update_config: *update}

  report: # no container holds its volume between the runs
    <<: *app
    command: [job]
    x-schedule: "0 3 29 2 *"
    environment: {PROOF_SERVICE: shop_report, WALK: "${WALK}"}
    volumes: ["reports:/data"]

  mail:
    <<: *app
    command: [job]
    x-schedule: "0 4 29 2 *"
    environment: {PROOF_SERVICE: shop_mail, WALK: "${WALK}"}

secrets:
  key: {external: true}

volumes:
  orders: {x-copies: {every: 1h}}
  uploads:
  reports:
