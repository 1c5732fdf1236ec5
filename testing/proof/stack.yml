# A template for the type stackFile.
#
# PROOF_SERVICE, and VERSION from the images, mark the processes for the census. Each server has a shell above it,
# because servers overwrite their own environment. Each replica of web keeps an idle connection to the database's container.
{{if .Name}}name: {{.Name}}{{else}}version: "3.8"{{end}}

x-deploy: &deploy
  restart_policy: {condition: on-failure, delay: 1s} # the servers exit with 0 when their host shuts down
  update_config: {monitor: 2s, failure_action: continue} # a power cut would pause an update
  rollback_config: {monitor: 2s, failure_action: continue}

services:
  # {{if .DB}}
  {{.DB}}:
    image: {{.DBImage}}
    command: # it is slow to stop, so that a successor that does not wait is seen
      - sh
      - -c
      - |
        id=$$(grep /etc/hostname /proc/self/mountinfo | grep -oE '[0-9a-f]{64}' | cut -c -12) # the host name outlasts the container
        env -i nc -ll -p 9 -e sh -c "echo $$id; cat" &
        trap 'sleep 2; while kill -INT $$!; do sleep 0.2; done; exit 0' INT; postgres -c shop.version=$$VERSION & wait $$!
    environment: {PROOF_SERVICE: shop_db, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    networks: {default: {aliases: [data]}}
    secrets: [password]
    volumes: ["pgdata:/var/lib/postgresql"]
    ports: [{{if not .NoPorts}}"5432:5432"{{end}}]
    init: true # as pid 1, the shell would miss a signal that comes before its trap
    stop_grace_period: 10m # longer than the test's patience: an update must not wait for the pools to close
    deploy: *deploy

  backup: # a second user of the volume
    image: postgres
    command: [httpd, -f, -p, "8081", -h, /var/lib/postgresql]
    environment: {PROOF_SERVICE: shop_backup}
    volumes: ["pgdata:/var/lib/postgresql:ro"]
    ports: ["8081:8081"]
    stop_signal: KILL
    deploy:
      <<: *deploy
      replicas: {{.Backups}}
  # {{end}}

  # {{if .Broken}}
  broken:
    image: postgres
    command: ["false"]
    depends_on: [{{.DB}}]
  # {{end}}

  web:
    image: {{.WebImage}}
    command:
      - sh
      - -c
      - |
        env -i sh -c 'mkfifo /idle; while :; do nc -w 3 data 9 <>/idle >/heard; sleep 1; done' 2>/dev/null &
        trap 'kill $$!; wait; exit 0' TERM; printf $$VERSION >/var/www/version; nginx & wait $$!
    environment: {PROOF_SERVICE: shop_web}
    ports: ["8080:80"]
    stop_signal: TERM
    deploy:
      <<: *deploy
      replicas: {{.Webs}}
      update_config: {monitor: 2s, failure_action: continue, order: start-first, parallelism: 2}

volumes:
  pgdata:
    name: pgdata
    # {{if .Copies.Every}}
    x-copies:
      every: {{.Copies.Every}}
      {{with .Copies.Keep}}keep: {{.}}{{end}}
      {{with .Copies.To}}host: {{.}}{{end}}
    # {{end}}

secrets:
  password: {external: true}
