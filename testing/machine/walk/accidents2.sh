# Second boot: host 2's hardware clock is 100 days ahead. The clocks that are set here are the guests' own.
. ./tunnel.sh

# step_clock SHIFT also resets SECONDS, which follows the wall clock.
step_clock() { date -s "$1" && SECONDS=0; }
has_clock() { minictl "$@" 2>&1 | grep -i 'clock'; }
no_clock() { minictl cluster status && ! has_clock cluster status; }

step "the link is the kernel's" soon is_kind wireguard
step 'the slow container has had its time' soon prints '^7$' minictl inspect -f '{{.State.ExitCode}}' slow
meet ahead
step 'pings are answered with a clock ahead' answered
step 'cluster status names the clock' soon has_clock cluster status
step 'doctor names the clock' soon has_clock doctor
meet named

# Host 1's kernel now takes host 2's handshakes for replays. It cannot begin one either, as if a router were in between.
if [ "$host" = 2 ]; then
  step 'refuse handshakes from outside' nft 'add table ip router; add chain ip router arriving { type filter hook input priority -10; };
    add rule ip router arriving udp dport 7947 @th,64,8 1 drop'
  step_clock '-100 days'
  step 'end the session' ip -n mini_wg link delete mini_wg
fi
meet right
step 'pings are answered once the clock is right' answered
step 'cluster status is silent about clocks' soon no_clock
meet silent

if [ "$host" = 1 ]; then
  step_clock '-20 years'
  step 'restart the daemon 20 years behind' restart
  step 'cluster status names that clock' soon has_clock cluster status
  step 'pings are answered with a clock behind' answered
  step_clock '+20 years'
fi
meet behind
step 'pings are answered after that' answered
step 'cluster status is silent again' soon no_clock
step 'doctor finds nothing' soon minictl doctor
meet examined

# What the snapshot lacks.
[ "$host" = 2 ] || step 'create a newer network' soon minictl network create -d overlay newer
step 'new keys' rotate
step 'this host has the newer network' soon minictl network inspect newer
step 'pings are answered with the new keys' answered
step 'nothing in clear' only_encrypted '0 of VXLAN, 0 pings'
meet second

go_down poweroff
