#!/bin/sh
# The program of every service. It prints what it sees at each start, and reports to the test's backend, which can make a start or a
# health check fail.

# call PATH makes a request to the backend.
call() { wget -qO- "http://192.168.66.201:7000/$1?service=$SERVICE&run=$run"; }

# first_run DIRECTORY prints the ID of the first run that has seen the directory.
first_run() {
	[ -s "$1/first-run" ] || echo "$run" >"$1/first-run"
	cat "$1/first-run"
}

start() {
	trap 'call stop; exit 0' TERM
	trap 'exit 3' USR1
	trap 'exit 0' USR2
	trap 'exec tail /dev/zero' ALRM

	run=$(cat /proc/sys/kernel/random/uuid)
	mkdir -p /data /www/cgi-bin
	echo "$SERVICE" >/www/index.html
	printf '#!/bin/sh\nexec /bin/app ask\n' >/www/cgi-bin/ask
	chmod +x /www/cgi-bin/ask

	dockerenv=$([ -e /.dockerenv ] && echo true || echo false)
	interfaces=$(cd /sys/class/net && echo eth* | tr ' ' ,)
	# The engines choose different subnets, so only the kind of each route counts.
	routes=$(ip route | awk '{ print ($1 == "default" ? "default:" $5 : "subnet:" $3) }' | sort | xargs | tr ' ' ,)
	own=$(ip route get 192.168.66.201 | grep -qw "src $(hostname -i)" && echo hostname || echo other)
	echo "run=$run version=$VERSION hostname=$(hostname) files=$(first_run /www) data=$(first_run /data)" \
		"dockerenv=$dockerenv interfaces=$interfaces routes=$routes source=$own"

	# A shell runs its traps only between commands and in wait.
	call start &
	wait $! || exit 1
}

case $1 in
serve)
	start
	httpd -h /www
	sleep 99999 &
	wait
	;;
tick)
	start
	while true; do
		call tick &
		wait
	done
	;;
check)
	call check && wget -qO- http://127.0.0.1/
	;;
ask) # prints those of the query's names that answer, each with its answer
	printf 'Content-Type: text/plain\r\n\r\n'
	for name in $(echo "$QUERY_STRING" | tr , ' '); do
		answer=$(timeout 2 wget -qO- "http://$name/" 2>/dev/null) && echo "$name=$answer" &
	done
	wait
	;;
esac
