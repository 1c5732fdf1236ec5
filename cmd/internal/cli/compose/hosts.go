package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
)

// host is a member of the cluster. A replica that has none yet has the zero host.
type host struct {
	id, name string
	up       bool // its daemon answers
}

func (p *project) nodes(ctx context.Context) ([]swarm.Node, error) {
	return p.early.nodes.or(func() ([]swarm.Node, error) {
		list, err := p.cl.NodeList(ctx, client.NodeListOptions{})
		return list.Items, err
	})
}

// hosts returns the cluster's that run containers, by name.
func (p *project) hosts(ctx context.Context) ([]host, error) {
	nodes, err := p.nodes(ctx)

	var status api.ClusterStatus // to docker's API a witness is a drained node
	if slices.ContainsFunc(nodes, func(n swarm.Node) bool { return n.Spec.Availability == swarm.NodeAvailabilityDrain }) {
		status, err = p.cluster.Status(ctx)
	}
	return slices.DeleteFunc(asHosts(nodes), func(h host) bool {
		return slices.ContainsFunc(status.Nodes, func(m api.ClusterNodeStatus) bool { return m.ID == h.id && m.Witness })
	}), err
}

func asHosts(nodes []swarm.Node) (hosts []host) {
	for _, n := range nodes {
		hosts = append(hosts, host{n.ID, n.Description.Hostname, n.Status.State == swarm.NodeStateReady})
	}
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.name, b.name) })
	return hosts
}

// hostOf returns a task's host. Of one that has left the cluster only the ID is known.
func hostOf(hosts []host, t swarm.Task) host {
	if i := slices.IndexFunc(hosts, func(h host) bool { return h.id == t.NodeID }); i >= 0 {
		return hosts[i]
	}
	return host{id: t.NodeID, name: t.NodeID}
}

// onHosts calls do for the hosts that are up, all at once. Its errors name their host.
func (p *project) onHosts(hosts []host, do func(h host, cl *client.Client) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(hosts))
	for i, h := range hosts {
		if !h.up {
			continue
		}

		cl, err := p.c.ClientOn(h.id)
		errs[i] = err
		if err == nil {
			wg.Go(func() {
				if err := do(h, cl); err != nil {
					errs[i] = fmt.Errorf("on %s: %w", h.name, err)
				}
			})
		}
	}

	wg.Wait()
	return errors.Join(errs...)
}

// concurrentReplicas is how many of one host's replicas onReplicas works on at once.
const concurrentReplicas = 8

// onReplicas calls do, concurrently, with the index of each replica on a host that is up. It names the other hosts.
func (p *project) onReplicas(replicas []replica, do func(i int, cl *client.Client) error) error {
	hosts := hostsOf(replicas)
	p.warnOfDown(hosts, "its replicas are left out")

	return p.onHosts(hosts, func(h host, cl *client.Client) error {
		errs := make([]error, len(replicas))
		var calls errgroup.Group
		calls.SetLimit(concurrentReplicas)
		for i, r := range replicas {
			if r.host == h {
				calls.Go(func() error {
					errs[i] = do(i, cl)
					return nil
				})
			}
		}
		_ = calls.Wait() // errs has every error, in the order of the replicas
		return errors.Join(errs...)
	})
}

func hostsOf(replicas []replica) (hosts []host) {
	for _, r := range replicas {
		if r.host.id != "" && !slices.Contains(hosts, r.host) {
			hosts = append(hosts, r.host)
		}
	}
	return hosts
}

// warnOfDown names the hosts that are not up, and what follows from that.
func (p *project) warnOfDown(hosts []host, consequence string) {
	for _, h := range hosts {
		if !h.up {
			p.c.Warn([]string{h.name + " is down: " + consequence})
		}
	}
}
