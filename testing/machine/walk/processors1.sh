# One encrypted cluster of two processors. Host 1 is x86-64, and has its daemon already. Host 2 is an arm64 Debian.
. ./tunnel.sh

# on HOST NAME COMMAND... is a step of one host, for which the other waits.
steps=0
on() {
  [ "$host" != "$1" ] || step "${@:2}"
  meet "step$((++steps))"
}

if [ "$host" = 2 ]; then
  hostname host2
  printf '127.0.0.1 localhost\n192.168.66.50 host2\n' >/etc/hosts
  ip -batch - <<<$'addr add 192.168.66.50/24 dev eth0\nlink set eth0 up\nroute add default via 192.168.66.1'
  step 'the processor' prints aarch64 uname -m
  step "bake Debian's busybox" ./images -o "$HOME"
  step 'install the package' dpkg -i minictl.deb
  step 'load it' minictl load -q -i "$HOME/busybox.tar"
else
  step 'load busybox' minictl load -q -i busybox.tar
  step 'cluster init --encrypt' minictl cluster init --encrypt
  minictl cluster token -q >token
fi
meet token

# The tutorial.
on 2 'cluster join' minictl cluster join --token "$(cat token)" 192.168.66.11
on 2 "the tunnel is the kernel's" soon is_kind wireguard
on 1 'network create' minictl network create -d overlay ov_net1
step 'run' minictl run -itd --stop-timeout 0 --name "bbox$host" --network ov_net1 busybox
meet boxes
step 'ping by name' minictl exec "bbox$host" ping -p a5 -c 2 "bbox$other"
on 2 'seccomp confines the container' prints $'Seccomp:\t2' minictl exec bbox2 cat /proc/self/status

# write_app FOLDER VERSION writes a Dockerfile, whose image serves the version and the processor that has built it.
write_app() {
  mkdir -p "/run/$1"
  printf 'FROM busybox\nRUN echo %s $(uname -m) >/var/www/index.html\nSTOPSIGNAL SIGKILL\nCMD ["httpd", "-f", "-h", "/var/www"]\n' \
    "$2" >"/run/$1/Dockerfile"
}
build_shop() { write_app shop "$1" && minictl build -q -t shop:1 /run/shop; }

# pages SERVICE WANTED compares the pages of all replicas, as a container here gets them.
pages() {
  local each='for at in $(nslookup -type=a "tasks.$0." | sed -n "s/^Address: *\([0-9.]*\)$/\1/p"); do wget -qO- "$at"; done | sort | xargs'
  prints "^$2\$" minictl exec "bbox$host" sh -c "$each" "$1"
}

# says PATTERN COMMAND... succeeds if the command does, and its output matches.
says() {
  local out code
  out=$("${@:2}" 2>&1)
  code=$?
  echo "$out"
  [ $code = 0 ] && [[ $out =~ $1 ]]
}

# A tag that one host has built, and then both.
on 1 'build' build_shop v1
on 1 'a service says where it runs' says 'web runs only on host1: its image is for amd64' \
  minictl service create -q --name web --mode global --network ov_net1 -p 80:80 shop:1
on 1 'it is whole' prints ' 1/1 ' minictl service ls
on 2 'the port of a host that cannot run it' soon prints 'v1 x86_64' http_get 192.168.66.50 80
on 1 'a service that no host can run is refused' prints 'no host can run service lost: .*a build on host2' \
  minictl service create -d --name lost --constraint node.hostname==host2 shop:1

on 2 'build' build_shop v1
on 1 'the update says whose images it takes' says 'for amd64 from host1 .*for arm64 from host2' minictl service update -q --image shop:1 web
on 1 'each host runs its own' soon pages web 'v1 aarch64 v1 x86_64'
on 2 "the service's address" prints 'v1 ' minictl exec bbox2 wget -qO- http://web/

on 1 'build again' build_shop v2
on 1 'the update names the build that is missing' says 'That of host2 has not changed' minictl service update -q --image shop:1 web
on 1 'one replica is new' soon pages web 'v1 aarch64 v2 x86_64'
on 1 'service rollback' minictl service rollback -q web
on 1 'both are as before' soon pages web 'v1 aarch64 v1 x86_64'
on 1 'service rm' minictl service rm web

# A deploy of an image that it builds, of the tag that both hosts have, and of that tag with a platform.
write_app app deployed
cat >/run/app/compose.yaml <<'YAML'
services:
  built: {build: ., deploy: {mode: global}}
  both: {image: "shop:1", deploy: {mode: global}}
  chosen: {image: "shop:1", platform: linux/amd64, deploy: {mode: global}}
networks:
  default: {name: ov_net1, external: true}
YAML
in_app() (cd /run/app && minictl "$@")

on 2 'a deploy says where it runs' says 'app_built runs only on host2: its image is for arm64' in_app deploy
on 1 'the built service' soon pages app_built 'deployed aarch64'
on 1 'the tag of both' soon pages app_both 'v1 aarch64 v2 x86_64'
on 1 'the platform of the file' soon pages app_chosen 'v2 x86_64'
on 1 'a deploy through the other host changes nothing' says 'no changes.*app_built runs only on host2' in_app deploy -p app
on 1 'compose run finds a host that can' prints aarch64 in_app compose -p app run --rm -T built uname -m

# An image that only the other processor has, and nothing that could run it.
on 2 'tag' minictl tag shop:1 theirs:1
echo 'services: {theirs: {image: "theirs:1", deploy: {placement: {constraints: [node.hostname==host1]}}}}' >/run/app/theirs.yaml
on 1 'a deploy that no host can run is refused' prints 'no host can run service theirs_theirs: its image is for arm64' \
  in_app deploy -p theirs -f theirs.yaml

on 1 'nothing in clear' only_encrypted '0 of VXLAN, 0 pings'
on 1 'stack rm' minictl stack rm app
meet end

if [ "$host" = 2 ]; then go_down poweroff; else echo 'going down'; fi
