#!/bin/sh
# Prints what a program sees of its service's settings, each line under a topic. Then it serves until it is told to stop.
trap 'exit 0' TERM USR1

say() { topic=$1; shift; "$@" 2>&1 | sed "s/^/$topic /"; }

echo "arguments $*"
echo "greeting on stderr" >&2
echo "first-process $(($$ == 1))"
say env env
say id id
say status grep -E '^(Cap|NoNewPrivs|Seccomp:|Umask)' /proc/self/status
say limit grep 'core.* 1024 ' /proc/self/limits
say sysctl cat /proc/sys/net/core/somaxconn
say resolver awk '/^[a-z]/ { for (i = 2; i <= NF; i++) print $1, $i }' /etc/resolv.conf
say hosts grep '\.test' /etc/hosts
say mount awk '$2 ~ "^/($|mnt|run/secrets)" { print $2, substr($4, 1, 2) }' /proc/mounts
for file in /run/secrets/*; do
	[ -e "$file" ] && echo "file $(stat -c '%n %u:%g %a' "$file") $(cat "$file")"
done

httpd -p 8080 2>/dev/null
sleep 9999 &
wait
