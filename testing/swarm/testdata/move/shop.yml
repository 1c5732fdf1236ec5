version: "3.8"
services:
  web:
    image: shop:1
    init: true
    command: httpd -f -h /run/secrets
    ports: ["8080:80"]
    networks: [default, proxy]
    secrets: [key, password]
    configs: [{source: site, target: /run/secrets/site}]
    deploy: {replicas: 3}
  db:
    image: shop:1
    init: true
    command: httpd -f -h /data
    volumes: ["data:/data"]
    deploy:
      placement: {constraints: [node.labels.disk==fast ssd]}
volumes: {data: {}}
networks: {proxy: {external: true}}
configs: {site: {external: true}}
secrets:
  key: {external: true}
  password: {file: password}
