# First boot: install the package, follow the README, and go down with containers running.
name_host
connect

not_loaded() { ! grep -E '^(nf_tables|overlay|bridge|veth|vxlan) ' /proc/modules; }
step 'the modules are not loaded yet' not_loaded
step 'install the package' dpkg -i minictl.deb
step 'the daemon runs' systemctl is-active minictl
step 'load images' load

# Host 2 stays idle during the measurement.
meet loaded
if [ "$host" = 1 ]; then
  step "a container's start beside runc's" bash starttime.sh minictl
  cat said.1
fi
meet measured

shops
[ "$host" = 2 ] || step 'a stand-in for redis' minictl tag httpd redis

# The README's first screen as typed, except for the token. Each host waits while the other runs its line.
line=0
while read -r at typed; do
  line=$((line + 1))
  case $typed in 'minictl cluster join'*) typed=$(grep -o 'minictl cluster join.*' said.1) ;; esac
  [ "$at" != "host$host#" ] || step "${typed%%MCTL*}" sh -c "$typed"
  meet "line$line"

  if [[ $typed =~ shop:[12] ]]; then
    step "the other host's port 80 serves $BASH_REMATCH" serves "$BASH_REMATCH"
    meet "served$line"
  fi
done < <(grep '^    host[12]# ' README.md)
[ "$host" = 2 ] || step 'remove the database' minictl service rm db
step 'the service by name' prints shop:2 minictl exec "bbox$host" wget -qO- http://web/
step 'doctor finds nothing' soon minictl doctor

page() { minictl exec "bbox$host" wget -qO- "http://10.9.9.$other:8080/" | grep 'It works'; }
as_asked() { [ "$(minictl exec "bbox$host" cat /proc/1/oom_score_adj)" = 0 ]; }
step 'run -p, --restart always' minictl run -d --restart always --stop-timeout 0 --name site -p 8080:80 --network ov_net1 \
  -v /var/run/docker.sock:/docker.sock:ro httpd
meet web
step "the other host's page" soon page
step 'oom_score_adj is 0' as_asked

# A build whose step uses the network, deployed to the other host with a directory that travels.
write_app() {
  mkdir -p /root/app/conf && cd /root/app && echo travelled >conf/file || return
  printf 'FROM busybox\nRUN mkdir /www && wget -qO /www/index.html http://10.9.9.2:8080/\n' >Dockerfile
  echo 'services: {web: {build: ., command: httpd -f -h /www, init: true, restart: always, ports: ["8090:80"],
    volumes: ["./conf:/conf:ro"], deploy: {placement: {constraints: [node.hostname==host2]}}}}' >compose.yaml
}
deploy_app() (write_app && minictl deploy)
if [ "$host" = 1 ]; then
  step 'deploy' deploy_app
  step 'the built page' prints 'It works' http_get 10.9.9.2 8090
  step 'service exec' prints travelled minictl service exec app_web cat /conf/file
  step 'stack rm' minictl stack rm app
fi
meet deployed

# For the shutdown: one container that checks the network on its stop signal, one that must stay stopped, and ten that
# ignore SIGTERM.
last_words='trap "ping -c 1 -w 5 10.9.9.'$other' >/seen/ping; exit 5" USR1; while :; do sleep 1; done'
step 'run --stop-signal' minictl run -d --name last --stop-signal USR1 -v seen:/seen busybox sh -c "$last_words"
stopped() { minictl run -d --restart unless-stopped --name off busybox sleep 1h && minictl stop -t 0 off; }
step 'run --restart unless-stopped, stop' stopped
ten() { for i in $(seq 10); do minictl run -d --name "s$i" busybox sleep 1h || return; done; }
step 'ten busybox sleep' ten
meet down

dmesg -n info # makes systemd print the processes that it waits for
date +%s >"down.$host"
if [ "$host" = 1 ]; then go_down reboot; else go_down poweroff; fi
