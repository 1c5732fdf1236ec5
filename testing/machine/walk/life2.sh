# Second boot: check what came back, then upgrade, remove and purge. At removal, host 1 runs a daemon that was started
# by hand, and host 2 is a witness.
restarted() { [ "$(running)" = site ]; }
step 'restart policies hold' soon restarted
step "docker's socket after a boot" soon has_api site
signalled() { minictl inspect -f '{{.State.ExitCode}}' last | grep -x 5 && minictl run --rm -v seen:/seen busybox grep ' 0% packet loss' /seen/ping; }
step 'its STOPSIGNAL came while there was a network' signalled

# Each of the ten is killed ten seconds after SIGTERM. Stopped one after the other, they would take a hundred.
side_by_side() {
  local ends
  minictl inspect -f '{{.State.ExitCode}}' s{1..10} | sort | uniq -c | grep -x ' *10 137' || return
  ends=$(minictl inspect -f '{{.State.FinishedAt}}' s{1..10} | while read -r at; do date -d "$at" +%s; done | sort -n)
  took=$(($(tail -1 <<<"$ends") - $(cat "down.$host")))
  [ $took -lt 90 ]
}
step 'ten containers ended side by side' side_by_side
echo "they had ended after ${took}s"
step 'the service has its replicas again' soon prints 3/3 minictl service ls
step 'the service answers' soon serves shop:2
meet back

step 'start' minictl start "bbox$host"
meet again
step 'ping by name' soon minictl exec "bbox$host" ping -c 2 "bbox$other"
started() { minictl inspect -f '{{.State.StartedAt}}' "bbox$host" site; }
since=$(started)
went_on() { [ "$(started)" = "$since" ]; }
meet since
step 'upgrade' dpkg -i minictl.deb
step 'containers ran on' went_on
step "docker's socket after the upgrade" has_api site
step 'ping by name after the upgrade' soon minictl exec "bbox$host" ping -c 2 "bbox$other"
step 'the service answers after the upgrade' soon serves shop:2
meet upgraded

# Host 1 still has the service's tasks when its package is removed.
no_tasks() { ! minictl ps --format '{{.Names}}' | grep '^web\.'; }
if [ "$host" = 2 ]; then
  step 'drain' minictl node update --availability drain host2
  step 'the tasks have left' soon no_tasks
fi
meet drained

nested='mkdir /sys/fs/cgroup/a /sys/fs/cgroup/a/b && echo $$ >/sys/fs/cgroup/a/b/cgroup.procs && echo ready && exec sleep 1h'
nest() { minictl run -d --privileged --name nest busybox sh -c "$nested" && soon prints ready minictl logs nest; }
if [ "$host" = 1 ]; then
  step 'a container with cgroups of its own' nest
  step 'stop the unit' systemctl stop minictl
  minictl daemon >/root/daemon.log 2>&1 &
  step 'a daemon by hand has them' soon minictl exec nest true
  step 'token' minictl cluster token -q
  meet witness
else
  leave() { minictl rm -f $(minictl ps -aq) && minictl cluster leave && systemctl stop minictl; }
  witness() { systemctl is-active minictl-witness && ! systemctl is-active minictl && minictl cluster status; }
  meet witness
  step 'leave the cluster' leave
  echo "MINICTL_WITNESS='--join 10.9.9.1 --token $(cat said.1)'" >/etc/default/minictl-witness
  step 'a witness' systemctl enable --now minictl-witness
  step 'upgrade of a witness' dpkg -i minictl.deb
  step 'it stays one' witness
fi
meet remove

cp /usr/bin/minictl /root/kept
step 'remove' dpkg -r minictl
step 'no trace in the kernel' traces
if [ "$host" = 1 ]; then # purge must keep a directory that is in use
  in_use() { /root/kept images | grep busybox; }
  /root/kept daemon >/root/daemon.log 2>&1 &
  step 'a daemon without its package' soon in_use
  step 'purge beside it' dpkg -P minictl
  step 'its images are there' in_use
  kill $!
  wait $!
  step 'daemon --cleanup --purge --force' /root/kept daemon --cleanup --purge --force
  step 'no trace in the kernel' traces
else
  step 'purge' dpkg -P minictl
fi
step 'no trace on the disk' files
meet end
go_down poweroff
