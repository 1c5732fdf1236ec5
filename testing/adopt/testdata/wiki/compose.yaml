# The wiki migrates its data in place, and an earlier version refuses the result. Like RabbitMQ, it files its data under its host name.
services:
  wiki:
    image: 127.0.0.1:5000/wiki:latest
    command:
      - sh
      - -ec
      - |
        [ ! -e /data/index.html ] || [ "$$(cat /data/index.html)" -le "$$(cat /version)" ]
        cp /version /data/index.html
        touch "/data/host-$$(hostname)"
        exec httpd -f -h /data
    init: true
    restart: on-failure:3
    volumes: ["./data:/data"]
    networks: [proxy]
    labels:
      traefik.enable: "true"
      traefik.http.routers.wiki.rule: Host(`wiki.test`)
      traefik.http.services.wiki.loadbalancer.server.port: "80"

networks:
  proxy: {external: true}
