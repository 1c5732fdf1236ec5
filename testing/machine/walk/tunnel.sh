# What the stories with encryption check. On each host a container pings the other's for as long as the story lasts.

# is_kind KIND succeeds if the tunnel's link is of that kind: wireguard or tun.
is_kind() { ip -n mini_wg -d link show mini_wg | grep "^ *$1 "; }

# on_cable PATTERN counts the matches in the emulator's capture of this boot, which has both directions.
on_cable() { perl -0777 -ne 'BEGIN { $pattern = shift } print scalar(() = /$pattern/gs)' "$1" "cable$host.pcap"; }
vxlan='\x12\xb5.{4}\x08\0\0\0'     # UDP port 4789, length, checksum, VXLAN's flags
wireguard='\x1f\x0b.{4}\x04\0\0\0' # port 7947, length, checksum, the type of a message with data
marker='\xa5{32}'                  # what the pings carry
seen() { [ "$(on_cable "$1")" -gt 0 ]; }
in_clear() { echo "$(on_cable "$vxlan") of VXLAN, $(on_cable "$marker") pings"; }
only_encrypted() { prints "^$1\$" in_clear && seen "$wireguard"; }

# answers [N] lists the sequence numbers of the answered pings, from the Nth answer on.
answers() { minictl logs "pinger$host" | sed -n 's/.* seq=\([0-9]*\) ttl.*/\1/p' | tail -n "+${1:-1}"; }
has_answers() { [ "$(answers | wc -l)" -ge "$1" ]; }
answered() { soon has_answers $(($(answers | wc -l) + 10)); }

# no_gap N succeeds if no ping was lost since the Nth answer.
no_gap() {
  local got
  answered && mapfile -t got < <(answers "$1" | sort -nu) || return
  echo "${#got[@]} of $((got[-1] - got[0] + 1)) pings were answered" >&4
  ((${#got[@]} == got[-1] - got[0] + 1))
}

# without_loss NAME COMMAND... is a step of both hosts, during which neither may lose a ping.
without_loss() {
  local first
  first=$(answers | wc -l)
  meet "$turn.before $1"
  step "$@"
  meet "$turn.after $1"
  step "$1: no ping is lost" no_gap "$first"
  meet "$turn.counted $1"
}

# A request leaves one line: the image's name, or why it failed.
ask_port() {
  local got code
  until [ -e "met.$turn.updated.1" ]; do
    got=$(http_get "10.9.9.$other" 80 2>&1)
    code=$? # 124 if it has timed out
    grep shop: <<<"$got" || echo "lost at $(date +%T), exit status $code: ${got//$'\n'/ }"
    read -rt 1 -u 5
  done
}
ask_name() { minictl exec "pinger$host" sh -c "until [ -e /updated$turn ]; do wget -qO- http://web/ 2>&1 || echo lost; sleep 1; done"; }
none_lost() { sort "$1" | uniq -c >&4 && grep -q shop: "$1" && ! grep -v '^shop:[12]$' "$1"; }

# updated FROM TO changes the service's image while each host asks the other's port, and the service's name from a container.
updated() {
  ask_port >/root/port &
  ask_name >/root/name &
  step 'requests go on' soon grep -q "$1" /root/name
  meet "$turn.asking"

  [ "$host" = 2 ] || step 'service update' minictl service update --image "$2" web
  meet "$turn.updated"
  minictl exec "pinger$host" touch "/updated$turn"
  wait $(jobs -p)

  step "no request to the other host's port is lost" none_lost /root/port
  step "no request to the service's name is lost" none_lost /root/name
  step "the other host's port 80 serves $2" serves "$2"
  meet "$turn.served"
}

restart() { systemctl restart minictl && soon prints leader minictl node ls; }

keys() { grep '"key"' /var/lib/minictl/cluster/cluster.json; }
replaced() { ! keys | grep -qF "$1"; }

# rotate waits for the new keys, because a host that seemed down to the command takes its turn later.
rotate() {
  local old
  old=$(keys)
  meet "$turn.keys"
  [ "$host" = 2 ] || timeout 300 minictl cluster update --rotate-keys || return
  [ -n "$old" ] && soon replaced "$old"
}

# repaired KIND deletes the link on one host after the other.
repaired() {
  local at
  for at in 1 2; do
    if [ "$host" = $at ]; then
      step 'delete the link' ip -n mini_wg link delete mini_wg
      step 'it is restored' soon is_kind "$1"
    fi
    meet "$turn.restored$at"
    step "pings are answered after host$at's repair" answered
    meet "$turn.repaired$at"
  done
}
