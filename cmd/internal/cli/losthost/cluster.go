package losthost

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
)

// CheckCluster refuses to restore a whole cluster while one of its hosts answers over ssh. A machine of the present cluster does not
// count, because it may have been installed again at a lost host's address.
func (o Consent) CheckCluster(ctx context.Context, c *console.Console, cl *client.Client, lost []api.LostHost) error {
	if o.force || len(lost) == 0 {
		return nil
	}
	nodes, err := cl.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return fmt.Errorf("list this cluster's hosts: %w", err)
	}
	present := slices.DeleteFunc(nodes.Items, func(n swarm.Node) bool { return n.Status.State != swarm.NodeStateReady })

	// Each host that is off takes a timeout.
	answers := make([]string, len(lost))
	var probes sync.WaitGroup
	for i, host := range lost {
		probes.Go(func() { answers[i] = findAnswer(ctx, host, present, c.Host()) })
	}
	probes.Wait()

	for i, address := range answers {
		if address != "" {
			return fmt.Errorf("%s, a host of the backup's cluster, still answers at %s. That cluster may still serve visitors, "+
				"and what it accepts after a restore would be lost, so nothing was changed.\n"+
				"Switch the host off and repeat the command, or try the backup with --rehearsal. If nothing runs there any more, add --force",
				console.Printable(lost[i].Name), console.Printable(address))
		}
	}
	return ctx.Err()
}

// findAnswer returns an ssh address at which a lost host answers, or "". current is the client's address of the present cluster.
func findAnswer(ctx context.Context, host api.LostHost, present []swarm.Node, current string) string {
	ownLogins := []string{current}
	var ownIPs []string
	for _, n := range present {
		if n.ID == host.ID {
			return ""
		}
		ownLogins = append(ownLogins, n.Spec.Labels[api.LabelSSH])
		ownIPs = append(ownIPs, n.Status.Addr)
	}

	addresses := append(dial.ContextLogins(host.ID), host.Login)
	slices.Sort(addresses)
	for _, address := range slices.Compact(addresses) {
		if dial.AnswersSSH(ctx, address) && !isAmong(ctx, address, ownLogins, ownIPs) {
			return address
		}
	}
	return ""
}

// isAmong reports whether an ssh address leads to the same server as one of some logins, or to one of some IP addresses.
func isAmong(ctx context.Context, address string, logins, ips []string) bool {
	names, port := resolve(ctx, address)
	overlaps := func(others []string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(others, name) })
	}
	return overlaps(ips) || slices.ContainsFunc(logins, func(login string) bool {
		otherNames, otherPort := resolve(ctx, login)
		return port == otherPort && overlaps(otherNames)
	})
}

// resolve returns the host name of an ssh address along with its IP addresses, and the port.
func resolve(ctx context.Context, address string) (names []string, port string) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "ssh" {
		return nil, ""
	}
	ips, _ := net.DefaultResolver.LookupHost(ctx, u.Hostname()) // the name may be one of ssh's configuration
	return append(ips, strings.ToLower(u.Hostname())), cmp.Or(u.Port(), "22")
}
