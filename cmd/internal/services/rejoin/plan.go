// Package rejoin says which replicas stop when a host gives up its partition for another. It says so before the host rejoins,
// and on a worker also afterwards: a manager carries its partition's services over, but a worker cannot.
package rejoin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Running returns the tasks that run or are about to, by name.
func Running(ctx context.Context, s store.Store, fresh bool) ([]*object.Task, error) {
	tasks, err := object.Tasks(ctx, s, fresh)
	tasks = slices.DeleteFunc(tasks, func(t *object.Task) bool { return t.Node == "" || !t.Wanted() || t.Ended() })
	slices.SortFunc(tasks, func(a, b *object.Task) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.ID, b.ID))
	})
	return tasks, err
}

// Lacking returns the part of some work that the cluster does not have, or has given up. It needs a leader.
func Lacking(ctx context.Context, s store.Store, w readmit.Work) (readmit.Work, error) {
	tasks, err := Running(ctx, s, true)
	if err != nil {
		return w, err
	}
	services, err := object.Services(ctx, s, true)
	if err != nil {
		return w, err
	}
	networks, _, err := s.Range(ctx, keyspace.NetworkPrefix, true)

	return readmit.Work{
		Tasks:    without(w.Tasks, tasks, func(t *object.Task) string { return t.ID }),
		Services: without(w.Services, services, func(s *object.Service) string { return s.Spec.Name }),
		Networks: without(w.Networks, networks, func(p store.Pair) string { return strings.TrimPrefix(p.Key, keyspace.NetworkPrefix) }),
	}, err
}

func without[T any](names []string, have []T, name func(T) string) []string {
	had := map[string]bool{}
	for _, v := range have {
		had[name(v)] = true
	}
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return had[n] })
}

// Partition is what runs in the partition that a host is about to give up.
type Partition struct {
	Self      string // node ID
	Tasks     []*object.Task
	Endpoints []Endpoint // on this host
	HostName  func(node string) string
}

// Endpoint is the place on a global network of a container that is no replica.
type Endpoint struct{ Container, NetworkID, Network string }

// Work returns what to ask the other partition about.
func (p Partition) Work() (w readmit.Work) {
	for _, t := range p.Tasks {
		w.Tasks, w.Services = append(w.Tasks, t.ID), append(w.Services, t.Name)
	}
	for _, e := range p.Endpoints {
		w.Networks = append(w.Networks, e.NetworkID)
	}

	w.Services = slices.Compact(w.Services)
	return w
}

// Plan returns the consequences of a rejoin, given the other partition's answer. Those of a manager's concern its whole
// partition, because the other hosts follow it.
func (p Partition) Plan(answer readmit.Preview) api.ClusterRejoinPlan {
	plan := api.ClusterRejoinPlan{Manager: answer.Manager, NodeRole: api.RoleManager, Stops: []api.StoppedReplica{}}
	if answer.Worker {
		plan.NodeRole = api.RoleWorker
	}

	for _, t := range p.Tasks {
		if !slices.Contains(answer.Lacking.Tasks, t.ID) || !answer.Merges && t.Node != p.Self {
			continue
		}

		fate := api.ReplicaReplaced
		if slices.Contains(answer.Lacking.Services, t.Name) {
			fate = api.ReplicaCarried
			if !answer.Merges {
				fate = api.ReplicaDropped
			}
		}
		plan.Stops = append(plan.Stops, api.StoppedReplica{Name: t.ContainerName(), Service: t.Name, Host: p.HostName(t.Node), Fate: fate})
	}

	plan.Summary = describe(plan, answer.Merges)
	for _, e := range p.Endpoints {
		if !answer.Merges && slices.Contains(answer.Lacking.Networks, e.NetworkID) {
			plan.Summary = append(plan.Summary,
				fmt.Sprintf("%s keeps running, but is cut off from the other hosts on network %s, which the cluster lacks.", e.Container, e.Network))
		}
	}
	return plan
}

func describe(plan api.ClusterRejoinPlan, merges bool) []string {
	as := "a manager, with all keys"
	if plan.NodeRole == api.RoleWorker {
		as = "a worker"
	}

	out := []string{fmt.Sprintf("This host gives up its partition's state, and rejoins %s as %s.", plan.Manager, as)}
	if merges {
		out = append(out, "The other hosts of its partition follow. What was created there is kept unless it conflicts, and other changes are lost.")
	}

	for _, group := range []struct {
		fate api.ReplicaFate
		says string
	}{
		{api.ReplicaDropped, "These replicas are removed for good, because the cluster lacks their services. Their volumes stay. " +
			"They may hold the last copy of their settings and secrets:"},
		{api.ReplicaCarried, "These replicas are restarted, once their services have been carried over:"},
		{api.ReplicaReplaced, "These replicas are removed, because the cluster runs their services as it knows them:"},
	} {
		for _, r := range plan.Stops {
			if r.Fate != group.fate {
				continue
			}
			if !slices.Contains(out, group.says) {
				out = append(out, group.says)
			}
			out = append(out, fmt.Sprintf("  %s on %s", r.Name, r.Host))
		}
	}

	if len(plan.Stops) == 0 {
		return append(out, "All containers keep running.")
	}
	return append(out, "All other containers keep running.")
}
