package main

import (
	"fmt"
	"os"
	"strings"
)

// subscriberScript is what the other services' replicas run. It looks a name of the ledger up once, and then keeps that address, and an
// idle connection to it.
const subscriberScript = `mkfifo /idle
until address=$(nslookup -type=a $0. | awk '/^Name/ {n=1} n && /^Address/ {print $2; exit}' | grep .); do sleep 1; done
while :; do nc -w 3 $address 9 <>/idle >/heard; sleep 1; done`

// subscriber returns the command of a service. One keeps the ledger's virtual address, and the other its replica's own.
func subscriber(service string) []string {
	if service == serviceName(0) {
		return []string{"sh", "-c", subscriberScript, ledger}
	}
	return []string{"sh", "-c", subscriberScript, "tasks." + ledger}
}

// checkSubscribers checks that each subscriber is connected to the replica that now writes the ledger.
func (w *world) checkSubscribers(lists [][]container) error {
	log := readLedger(w.hosts[w.ledgerHost])
	for i, list := range lists {
		for _, b := range list {
			if !b.isTask() || !b.running() || b.slot() == ledger+".1" {
				continue
			}

			heard, _ := os.ReadFile(w.hosts[i].Path(fmt.Sprintf("/proc/%d/root/heard", b.State.Pid))) // missing before the first attempt
			if len(heard) == 0 || !strings.HasSuffix(log, string(heard)) {
				return fmt.Errorf("%s on host%d is not connected to the ledger's present replica: it has heard %q", b.Name, i+1, heard)
			}
		}
	}
	return nil
}
