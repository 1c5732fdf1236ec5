x-app: &app
  image: shop
  init: true
  environment:
    DOMAIN: ${DOMAIN:?set it in .env}
  secrets: [db_password, secret_key]

services:
  web:
    <<: *app
    build: .
    command: gunicorn --bind 0.0.0.0:8000 --threads 4 'django.core.wsgi:get_wsgi_application()'
    restart: always
    x-routes: ["${DOMAIN}:8000"]
    volumes: ["uploads:/uploads"]
    pre_start:
      - command: python3 -m django migrate
    depends_on:
      db: {condition: service_healthy}
      redis: {condition: service_started}
    deploy:
      update_config: {order: start-first}   # two releases can share the uploads

  worker:
    <<: *app
    command: python3 -m shop.worker
    restart: always
    stop_grace_period: 5m                   # to finish its job
    volumes: ["uploads:/uploads"]
    depends_on: [web]                       # and so for the migration
    deploy:
      update_config: {order: start-first}

  db:
    image: postgres:18
    restart: always
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["db:/var/lib/postgresql"]
    healthcheck: {test: pg_isready -h localhost -U postgres, start_period: 10m}

  redis:
    image: redis:8
    command: redis-server --appendonly yes --protected-mode no
    restart: always
    volumes: ["queue:/data"]

jobs:
  cleanup:
    <<: *app
    command: python3 -m django clearsessions
    depends_on: [db]
    triggers: {schedule: ["0 3 * * *"]}

volumes:
  db: {x-copies: {every: 15m}}              # and before each release, whose migration may do harm
  uploads:
  queue:

secrets:
  db_password: {environment: DB_PASSWORD}
  secret_key: {environment: SECRET_KEY}
