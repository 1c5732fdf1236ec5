# cgroup v2 limits and statistics, compared with docker's for the same container on the same host.
step 'cgroup v2' prints '^2$' minictl info -f '{{.CgroupVersion}}'

# The container holds 32 MiB in /dev/shm and then idles, so that its statistics are stable.
limited() {
  "$1" run -d --name limited --stop-timeout 0 --network none -m 64m --memory-swap 96m --memory-reservation 48m \
    --cpus 0.8 --cpu-shares 512 --cpuset-cpus 0 --pids-limit 50 --device-write-bps /dev/vda:10mb \
    httpd sh -c 'dd if=/dev/zero of=/dev/shm/held bs=1M count=32 && exec sleep 1h' &&
    soon prints 'records out' "$1" logs limited
}
step 'run with limits' limited minictl
step 'the same in docker' limited docker

# same FUNCTION succeeds if the function prints the same for both engines.
same() {
  local ours theirs
  ours=$("$1" minictl) && theirs=$("$1" docker) && diff <(echo "$ours") <(echo "$theirs")
}
limits() (
  pid=$("$1" inspect -f '{{.State.Pid}}' limited) && cd "/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$pid/cgroup")" &&
    grep . memory.{max,swap.max,low} cpu.{max,weight} cpuset.cpus pids.max io.max
)
step "the cgroup's limits equal docker's" same limits

# The kernel's own memory for a container varies, hence the range.
for engine in minictl docker; do
  step "$engine stats" soon prints '^3[2-5](\.[0-9]+)?MiB / 64MiB, 1 process, 0.00%$' \
    $engine stats --no-stream --format '{{.MemUsage}}, {{.PIDs}} process, {{.CPUPerc}}' limited
  tail -n 1 "said.$host"
done

updated() { "$1" update -m 80m --memory-swap 80m --cpus 0.5 --pids-limit 40 limited && limits "$1"; }
step "after update they equal docker's" same updated

frozen() {
  minictl pause limited && grep -x 'frozen 1' "/sys/fs/cgroup/minictl/$(minictl inspect -f '{{.Id}}' limited)/cgroup.events" &&
    minictl unpause limited
}
step 'pause freezes the cgroup' frozen

out_of_memory() {
  minictl run --name greedy --network none -m 32m httpd dd if=/dev/zero of=/dev/null bs=64M count=1
  prints '^137 true$' minictl inspect -f '{{.State.ExitCode}} {{.State.OOMKilled}}' greedy
}
step 'out of memory' out_of_memory
