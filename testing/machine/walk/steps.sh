# step NAME COMMAND... prints whether the command succeeded, and its output if not. The output stays in said.HOST.
step() {
  local what=$1 begin=$SECONDS code
  shift
  "$@" >"said.$host" 2>&1 </dev/null
  code=$?
  if [ $code = 0 ]; then
    echo "ok $what ($((SECONDS - begin))s)"
  else
    echo "FAILED $what: $*: exit status $code"
    tail -n 300 "said.$host"
    journalctl -q -b -n 15 -o cat -u minictl
  fi
}

# meet NAME is a barrier: it waits until the other host has reached it, too.
meet() {
  touch "met.$1.$host"
  until [ -e "met.$1.$other" ]; do read -rt 1 -u 5; done
}
exec 5<> <(:) # never readable: a read that times out is far cheaper to emulate than starting sleep

# soon COMMAND... retries until the command succeeds, for three minutes and at least five times.
soon() {
  local try end=$((SECONDS + 180))
  for ((try = 0; try < 5 || SECONDS < end; try++)); do
    "$@" && return
    sleep 2
  done
  return 1
}

# running lists the running containers other than the service's tasks.
running() { minictl ps --format '{{.Names}}' | grep -v '^web\.' | sort | xargs; }

# traces lists minictl's leftovers in the kernel, and fails if there are any.
traces() {
  ! { ip -o link | grep -v -e ': lo:' -e ': eth0:'
    nft list tables
    findmnt -rno TARGET | grep minictl
    find /sys/fs/cgroup /run -maxdepth 3 -name '*minictl*' -not -path '/run/systemd/*'
    pgrep -a minictl
    pgrep -ax sleep
  } | grep .
}

# files lists minictl's leftovers on the disk, and fails if there are any.
files() { ! find / -xdev -name '*minictl*' -not -path '/proc/*' -not -path '/var/log/*' | grep .; }

# name_host sets the host name.
name_host() {
  hostname "host$host"
  hostname >/etc/hostname
  printf '127.0.0.1 localhost\n10.9.9.%s host%s\n' "$host" "$host" >/etc/hosts
}
has_address() { ip -o -4 addr show eth0 | grep -q 10.9.9; }
load() { minictl load -q -i busybox.tar && minictl load -q -i httpd.tar; }

# connect gives the host its address, in this boot and the next.
connect() {
  printf '[Match]\nName=eth0\n[Network]\nAddress=10.9.9.%s/24\n' "$host" >/etc/systemd/network/eth0.network
  systemctl -q enable --now systemd-networkd
  step 'network' soon has_address
}

# shops gives both hosts the README's images, each of which serves its own name.
shops() {
  [ "$host" = 2 ] || step 'commit and save shop:1 and shop:2' build_shops
  meet shops
  [ "$host" = 1 ] || step 'load them' minictl load -q -i shop.tar
}
build_shops() {
  local tag
  minictl create --name shop httpd || return
  for tag in shop:1 shop:2; do
    echo $tag >/root/index.html
    minictl cp /root/index.html shop:/var/www/ && minictl commit shop $tag || return
  done
  minictl rm shop && minictl save shop:1 shop:2 >shop.tar
}

# has_api CONTAINER asks the daemon through the container's /docker.sock.
has_api() { minictl -H "unix:///proc/$(minictl inspect -f '{{.State.Pid}}' "$1")/root/docker.sock" ps; }

# go_down reboot|poweroff ends a script.
go_down() {
  finished=yes
  echo "going down: $1"
  systemctl "$1"
}

# prints PATTERN COMMAND... succeeds if the command's output matches, whatever its exit status.
prints() {
  local out
  out=$("${@:2}" 2>&1)
  echo "$out"
  [[ $out =~ $1 ]]
}

# http_get HOST PORT fetches a page from the host's own network namespace.
http_get() { timeout 20 bash -c 'exec 3<>"/dev/tcp/$0/$1" && printf "GET / HTTP/1.0\r\n\r\n" >&3 && cat <&3' "$@"; }

# serves TEXT checks the other host's port 80, often enough to reach several replicas.
serves() {
  for _ in 1 2 3 4 5 6; do prints "$1" http_get "10.9.9.$other" 80 || return; done
}

# doctor_cures [ARG...] and info_cures print the commands that doctor and info recommend for this host, or fail.
doctor_cures() {
  minictl doctor "$@" | tee /root/report >&2
  sed -n '/^Type\( here.*\)\?:$/{n;n;s/^ *//p}' /root/report | grep .
}
info_cures() { minictl info 2>&1 | sed -n 's/.*; type: //p' | grep .; }

# apply COMMAND... runs the cures that the command prints. It fails if there are none.
apply() {
  local cures
  cures=$("$@") || return
  sed 's/^/typed: /' <<<"$cures" >&4
  sh -ec "$cures"
}
exec 4>&1 # the console, also inside a step

# cured succeeds if doctor finds nothing. Otherwise it applies this host's cures for the next try.
cured() { ! apply doctor_cures && grep -x 'Nothing is wrong.' /root/report; }

# reach checks each path that containers' packets take between the hosts.
inwards() { prints 'It works' http_get "10.9.9.$other" "$1"; }
reach() {
  step "an overlay's port" soon inwards 8080
  step "a bridge's port" soon inwards 8081
  step 'the way outside from an overlay' minictl exec "web$host" wget -qO- "http://10.9.9.$other:8081/"
  step 'the way outside from a bridge' minictl exec local wget -qO- "http://10.9.9.$other:8080/"
  step "the other host's container by name" soon minictl exec "web$host" ping -c 1 -w 9 "web$other"
}
