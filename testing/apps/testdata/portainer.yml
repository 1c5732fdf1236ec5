services:
  agent:
    image: busybox
    command: [sh, -c, "sleep 3 && nslookup -type=a tasks.portainer_agent && exec httpd -f -p 9001"]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - /var/lib/docker/volumes:/var/lib/docker/volumes
    networks: [agents]
    deploy:
      mode: global
      placement: {constraints: [node.platform.os == linux]}
      restart_policy: {condition: none} # an agent that finds no peers fails the test

networks:
  agents: {driver: overlay, attachable: true}
