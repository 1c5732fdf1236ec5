# The application of the quiet run. Its site answers 500 while the database is being replaced.
name: shop

services:
  db:
    image: postgres
    restart: always
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    command: [postgres, -c, "shop.version=${DB_VERSION}"]
    volumes: ["pgdata:/var/lib/postgresql"]
    ports: ["5432:5432"]

  site:
    image: postgres # for its busybox
    restart: always
    entrypoint: [sh, -c, "${SITE_SCRIPT}"]
    environment: {VERSION: "${SITE_VERSION}", NEEDS: nc -w 2 db 5432}
    labels: [site]
    depends_on: [db]
    stop_signal: KILL
    x-routes: ["${SITE_ROUTE}"]
    deploy:
      replicas: 2

volumes:
  pgdata:
