package setup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// closingPorts returns the published ports that the hosts' firewalls would close after the switch.
func closingPorts(todo []plan.Step) (ports []api.FirewalledPort) {
	for _, s := range todo {
		for _, p := range s.Trial.ClosingPorts {
			p.Host = s.Node.Name
			ports = append(ports, p)
		}
	}
	return ports
}

// openClosingPorts opens those ports, if the user has chosen that. The hosts must have the new program.
func (u *upgrade) openClosingPorts(ctx context.Context, todo []plan.Step) error {
	err := u.onAll(todo, func(s plan.Step, h *host) error {
		if !u.opensPorts || len(s.Trial.ClosingPorts) == 0 {
			return nil
		}
		ports, _ := json.Marshal(s.Trial.ClosingPorts) // strings and numbers
		_, err := h.session.Run(ctx, bytes.NewReader(ports), h.Program, "daemon", "switch", "open-ports")
		return err
	})
	if err != nil {
		return fmt.Errorf("no host has switched, because a firewall could not be opened:\n%w", err)
	}
	return nil
}
