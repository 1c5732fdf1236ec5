// Package swarm is the differential test behind `make test-swarm`. It takes the same steps on three clusters of three
// hosts: a real Swarm, minictl driven by its own command, and minictl driven by docker's. After each step it waits until
// the clusters have settled and show the same facts. A difference fails the test unless the manual lists it.
//
// A scenario is a text with one step on each line, quoted as in a shell:
//
//	service scale @web=3           a command on host1, which succeeds in Swarm
//	! service scale @web=x         one that fails there
//	show service ps @web           one whose lines of output are compared too, in any order
//	api POST /services/create '…'  a request, whose status is compared
//	kill @web                      kills a replica's container
//	halt host2                     cuts a host's power; there are also boot and reboot
//	on host2 STEP                  a command or a request on another host
//	differs "ROW" STEP             a step whose outcome must differ, as that row of the manual says
//
// @ stands for the scenario's name and a hyphen, $FILES for testdata/files, $BRISK for flags that shorten a service's
// waits, and $STATES for a format of `service ps`. A scenario observes the objects whose names begin with @, so
// those that leave the hosts alone run side by side.
//
// The files that need a lab have the build tag swarm.
package swarm
