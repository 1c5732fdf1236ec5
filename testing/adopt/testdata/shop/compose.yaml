services:
  db:
    image: postgres
    restart: always
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: ["data:/var/lib/postgresql"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 2m, start_interval: 1s}

  migrate:
    image: postgres
    command: [psql, -h, db, -U, postgres, -c, create table if not exists orders (id int)]
    environment: {PGPASSWORD: "${PASSWORD}"}
    depends_on: {db: {condition: service_healthy}}

  web:
    image: postgres
    command: [httpd, -f, -h, /www]
    init: true
    stop_signal: SIGTERM
    restart: unless-stopped
    environment: {PGPASSWORD: "${PASSWORD}"}
    volumes: ["./cgi-bin:/www/cgi-bin:ro", /www/uploads]
    networks: [default, proxy]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    labels:
      traefik.enable: "true"
      traefik.http.routers.shop.rule: Host(`shop.test`)
      traefik.http.services.shop.loadbalancer.server.port: "80"

volumes:
  data: {}

networks:
  proxy: {external: true}
