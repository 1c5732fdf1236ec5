# AppArmor and seccomp. Each refused operation is repeated without the profile, to show that the profile refused it.
once() { minictl run --rm --network none "$@"; }

step "AppArmor's profile" prints 'minictl-default \(enforce\)' once httpd cat /proc/self/attr/current
step 'exec has it, too' prints 'minictl-default \(enforce\)' minictl exec local cat /proc/self/attr/current

mounts=(--cap-add SYS_ADMIN httpd mount -t tmpfs none /tmp)
step 'AppArmor refuses mount' prints '[Pp]ermission denied' once "${mounts[@]}"
step 'apparmor=unconfined allows it' once --security-opt apparmor=unconfined "${mounts[@]}"

unshares=(--security-opt apparmor=unconfined httpd unshare -U true)
step 'seccomp refuses a user namespace' prints 'not permitted' once "${unshares[@]}"
step 'seccomp=unconfined allows it' once --security-opt seccomp=unconfined "${unshares[@]}"

step 'crun, with a limit and a network' prints '67108864.*It works' minictl run --rm --runtime crun -m 64m --network net1 \
  httpd sh -c "cat /sys/fs/cgroup/memory.max && wget -qO- http://web$other/"
