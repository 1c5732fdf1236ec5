# A user's first steps: run a container with a network and a published port, and reach it by name. Then build an image.
set -e
minictl-daemon daemon >/run/daemon.log 2>&1 &
daemon=$!
trap 'set +e; kill $daemon; wait; cat /run/daemon.log' EXIT
# A step that hangs is explained by the daemon's log and stacks, before the guest is given up for its silence.
minictl() { busybox timeout -s KILL 540 minictl "$@" || { kill -QUIT $daemon; exit 1; }; }
until grep -qs msg=ready /run/daemon.log; do kill -0 $daemon; sleep 1; done
minictl load -qi bin/images/busybox.tar
minictl load -qi bin/images/httpd.tar

for driver in bridge overlay "overlay --one-interface"; do
  minictl network create -d $driver net1
  minictl run -d --name web1 -p 8080:80 --network net1 httpd
  until busybox wget -qO- http://127.0.0.1:8080/ 2>/dev/null; do sleep 1; done
  minictl run --rm --network net1 busybox wget -qO- http://web1/
  minictl rm -f web1
  minictl network rm net1
done

printf 'FROM busybox\nRUN ip -4 addr show eth0 >/built\n' | minictl build -q -t built -
minictl run --rm --network none built grep inet /built
kill $daemon
wait $daemon
trap - EXIT
