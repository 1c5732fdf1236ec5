services:
  traefik:
    image: traefik
    # Its defaults, except that it does not look for new releases.
    command: [--providers.swarm, --global.checknewversion=false]
    ports: ["80:80"]
    networks: [proxy]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy:
      labels: [traefik.enable=false]
      placement: {constraints: [node.hostname==host1]}

networks:
  proxy: {external: true}
