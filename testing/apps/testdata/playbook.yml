- hosts: localhost
  gather_facts: false
  collections: [community.docker]
  tasks:
    - docker_swarm: {advertise_addr: "{{ address }}"}
    - docker_node: {hostname: host1, labels: {disk: ssd}}
    - docker_network: {name: shop, driver: overlay, scope: swarm, attachable: true}
    - docker_network: {name: local, ipam_config: [{subnet: 172.30.0.0/24}]}
    - docker_volume: {name: data, labels: {kept: "yes"}}
    - docker_secret: {name: password, data: s3cret}
    - docker_config: {name: page, data: hello}
    - docker_image: {name: httpd, repository: "shop:1", source: local}

    - docker_swarm_service:
        name: web
        image: shop:1
        replicas: 2
        env: {MODE: live}
        networks: [{name: shop, aliases: [www]}]
        publish: [{published_port: 8080, target_port: 80}]
        secrets: [{secret_name: password}]
        configs: [{config_name: page, filename: /var/www/index.html}]
        mounts: [{type: tmpfs, source: "", target: /cache}]
        limits: {memory: 64M}
        placement: {constraints: [node.labels.disk==ssd]}
        update_config: {order: start-first}
        healthcheck: {test: [CMD, "true"], interval: 5s}

    - docker_container:
        name: single
        image: shop:1
        networks: [{name: local}]
        ports: ["8081:80"]
        volumes: ["data:/data", "/var/run/docker.sock:/var/run/docker.sock"]
        restart_policy: unless-stopped

    - docker_stack:
        name: blog
        compose: [{version: "3.8", services: {web: {image: "shop:1", ports: ["8082:80"]}}}]

    - docker_swarm_info: {nodes: true, services: true, tasks: true, verbose_output: true}
    - docker_host_info: {containers: true, images: true, networks: true, volumes: true, disk_usage: true}
