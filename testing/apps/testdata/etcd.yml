services:
  peer:
    image: etcd
    hostname: "etcd{{.Task.Slot}}"
    entrypoint: [sh, -ec]
    command:
      - |
        sleep 3
        nslookup -type=a tasks.peer
        until [ "$$(nslookup -type=a tasks.peer | grep -c ^Name:)" = 3 ]; do sleep 1; done
        exec etcd --name $$HOSTNAME --data-dir /data/etcd \
          --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$HOSTNAME:2380 \
          --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$HOSTNAME:2379 \
          --initial-cluster etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    ports: ["2379:2379"]
    volumes: ["data:/data"]
    deploy:
      replicas: 3
      restart_policy: {condition: none} # a peer that finds no others fails the test

volumes:
  data: {name: "etcd{{.Task.Slot}}"}
