# Second boot, with docker.service enabled. Host 2's kernel has no IPv6.
step 'both run' systemctl is-active docker minictl
unit_time() { systemctl show --value -p "$2TimestampMonotonic" "$1"; }
step 'minictl started after docker' [ "$(unit_time docker ActiveEnter)" -le "$(unit_time minictl ExecMainStart)" ]
[ "$host" = 1 ] || step 'no IPv6' [ ! -e /proc/net/if_inet6 ]
docker() { minictl -H unix:///run/docker.sock "$@"; }
theirs() { docker load -q -i httpd.tar && docker run -d --stop-timeout 0 --name theirs -p 9090:80 httpd; }
step 'a container of docker' theirs
step "mini0 has left 172.17.0.0/16 to docker0" prints '^[^ ]+ dev docker0 [^/]*$' ip route show 172.17.0.0/16
step 'type what doctor prints, until it finds nothing' soon cured
meet again
reach
step "docker's port" soon inwards 9090
# On failure, the host's routes and rules show who dropped the packets.
outside() {
  docker exec theirs timeout 30 wget -qO- "http://10.9.9.$other:8080/" && return
  ip -br addr
  ip route get "10.9.9.$other" from 172.17.0.2 iif docker0
  iptables-save -c
  return 1
}
step "docker's way outside" outside
meet reached

. ./resolved.sh
if [ "$host" = 1 ]; then . ./limits.sh; else . ./confinement.sh; fi
meet end
go_down poweroff
