services:
  traefik:
    image: traefik
    command: [--providers.docker, --providers.docker.exposedbydefault=false, --providers.docker.network=proxy, --global.checknewversion=false,
      --entrypoints.web.address=:80, --entrypoints.web.transport.lifecycle.gracetimeout=1s]
    restart: always
    ports: ["80:80"]
    networks: [proxy]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]

networks:
  proxy: {external: true}
