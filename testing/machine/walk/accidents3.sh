# Third boot: host 1's disk is back at its snapshot, with an older store and an older key for the tunnel.
. ./tunnel.sh
refuses() { ! timeout 120 "$@"; }

step 'cluster status names the choice' soon prints 'cluster recover' minictl cluster status
step 'doctor finds something' refuses minictl doctor
step 'nothing changes until then' refuses minictl network create -d overlay meanwhile
meet halted

[ "$host" = 1 ] || step "keep host 2's history" minictl cluster recover --force
meet chosen
step 'this host has the newer network' soon minictl network inspect newer
step "the link is the kernel's" soon is_kind wireguard
step 'pings are answered' answered
step 'ping by name' soon minictl exec "pinger$host" ping -c 2 "pinger$other"
step 'the cluster changes again' soon minictl network create -d overlay "after$host"
meet changed

step "this host has the other's network" soon minictl network inspect "after$other"
step 'doctor finds nothing' soon minictl doctor
step 'nothing in clear' only_encrypted '0 of VXLAN, 0 pings'
meet third

go_down poweroff
