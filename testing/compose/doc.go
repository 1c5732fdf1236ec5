// Package compose is the differential test behind `make test-compose`. It runs testdata/compose.yaml on two hosts: one has Docker
// with docker compose, and the other has minictl. Both get the same events. After each event the test waits until both have
// settled, and compares what the programs see inside their containers, what a tool sees on the socket, and which services answer.
// A difference fails the test unless the manual lists it. So does a row of the manual that no written scenario needs.
//
// A scenario is a text with one step on each line, quoted as in a shell:
//
//	up                       docker compose up --wait, or minictl deploy
//	change web db            gives these services another environment, and then does the same
//	compose stop web         docker compose, or minictl compose
//	docker stop shop-web-1   docker's own client on either socket; ID:web-1 stands for that replica's container
//	crash web                the first replica's program exits with 3; finish makes it exit with 0, and oom fills its memory
//	crash-loop web           it crashes, and so do its next four starts
//	slow-start db            the next start takes until twelve health checks have failed
//	fail-checks db           the service's health checks fail until pass-checks
//	restart-daemon           there are also reboot and power-cut
//	idle                     nothing happens for ten ticks of the scheduler
//
// These words can stand before a step, in this order:
//
//	then   the step continues the previous event, so "kept" and "new" refer to the time before that event
//	!      the command fails on Docker
//	show   the command's standard output is compared too
//
// With -hosts, minictl runs on a cluster. A restart, a reboot or a power cut then hits all hosts. The socket of the first host must
// show the first replica of every service, and further replicas may be on any host.
//
// A power cut keeps the page cache here, since Docker would otherwise lose different files in each run. No container may be paused
// at a power cut, because with cgroup v1 the lab cannot kill a frozen process.
package compose
