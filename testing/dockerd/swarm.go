package dockerd

import (
	"os"
	"strings"

	"github.com/minictl/minictl/testing/lab"
)

// Role is what a host joins a Swarm as.
type Role string

// The roles.
const (
	Manager Role = "manager"
	Worker  Role = "worker"
)

// Swarm starts an engine on each host. The first creates a Swarm, which the others join in the given role.
func (r Release) Swarm(others Role, hosts ...*lab.Host) ([]*Engine, error) {
	var engines []*Engine
	for _, h := range hosts {
		e, err := r.Start(h)
		if err != nil {
			return nil, err
		}
		engines = append(engines, e)
	}

	first, addr := engines[0], hosts[0].Addr().String()
	if _, err := first.Run("swarm", "init", "--advertise-addr", addr); err != nil {
		return nil, err
	}

	token, err := first.Run("swarm", "join-token", "-q", string(others))
	if err != nil {
		return nil, err
	}

	for _, e := range engines[1:] {
		if _, err := e.Run("swarm", "join", "--token", strings.TrimSpace(token), addr+":2377"); err != nil {
			return nil, err
		}
	}
	return engines, nil
}

// Balances reports whether the kernel has IPVS. Without it a Swarm works, but its services' virtual addresses and
// ingress ports carry no traffic.
func Balances() bool {
	_, err := os.Stat("/proc/net/ip_vs")
	return err == nil
}
