x-nginx: &nginx
  image: nginx
  networks: [proxy]
  configs: [{source: nginx, target: /etc/nginx/nginx.conf}]

services:
  web:
    <<: *nginx
    hostname: version-0
    deploy:
      replicas: 3
      update_config: {order: start-first}
      labels:
        - traefik.http.routers.web.rule=Path(`/`)
        - traefik.http.services.web.loadbalancer.server.port=80

  vip:
    <<: *nginx
    hostname: balanced
    deploy:
      labels:
        - traefik.swarm.lbswarm=true
        - traefik.http.routers.vip.rule=Path(`/vip`)
        - traefik.http.services.vip.loadbalancer.server.port=80

configs:
  nginx: {file: nginx.conf}

networks:
  proxy: {external: true}
