package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/visitor"
)

// All services share one permanent network and one secret.
const (
	services    = 2
	serviceNet  = "shop"
	secretName  = "key"
	mostWanted  = 4  // replicas
	unsureCount = -1 // the replica count after a call with an unknown outcome
)

func serviceName(n int) string { return fmt.Sprint("web", n) }

// isTask reports whether the container belongs to a service.
func (b *container) isTask() bool {
	return strings.HasPrefix(b.Name, "/web") || strings.HasPrefix(b.Name, "/"+ledger)
}

// slot returns a task's service and slot: web0.3 for web0.3.ID.
func (b *container) slot() string {
	return b.Name[1:strings.LastIndex(b.Name, ".")]
}

// setUpServices creates the services' network and secret.
func (w *world) setUpServices(ctx context.Context) error {
	secret := swarm.SecretSpec{Annotations: swarm.Annotations{Name: secretName}, Data: []byte("s3cret")}
	var made struct{ ID string }
	err := w.daemons[0].call(ctx, "POST", "/secrets/create", secret, &made)
	w.secret = made.ID
	return errors.Join(err, w.daemons[0].call(ctx, "POST", "/networks/create", map[string]any{"Name": serviceNet, "Driver": "overlay"}, nil))
}

// userService makes a service, changes it, or removes it. It also replaces the ledger's replica.
func (w *world) userService(ctx context.Context, s step) {
	w.replaceLedger(ctx, s.host)

	name := serviceName(s.net)
	w.mu.Lock()
	before, had := w.wanted[name]
	w.wanted[name] = unsureCount
	w.mu.Unlock()
	if !had {
		before = 0
	}

	now := 0
	var err error
	for range 10 { // retry as clients do: the leader's progress updates bump the version
		if now, err = w.changeService(ctx, s, name); err == nil || !strings.Contains(err.Error(), "out of sequence") {
			break
		}
	}

	clear := w.outcome(s, err)
	if err != nil {
		now = before
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if clear {
		w.wanted[name] = now
	}
}

// changeService performs the step and returns the new desired replica count.
func (w *world) changeService(ctx context.Context, s step, name string) (replicas int, err error) {
	d := w.daemons[s.host]
	if s.op == opServiceRemove {
		if err := d.call(ctx, "DELETE", "/services/"+name, nil, nil); codeOf(err) != http.StatusNotFound {
			return 0, err
		}
		return 0, nil
	}

	var now swarm.Service
	err = d.call(ctx, "GET", "/services/"+name, nil, &now)
	if codeOf(err) == http.StatusNotFound {
		return s.arg, d.call(ctx, "POST", "/services/create", w.service(name, s.arg), nil)
	}
	if err != nil {
		return 0, err
	}
	spec := now.Spec
	if replicas = int(*spec.Mode.Replicated.Replicas); replicas == s.arg {
		spec.TaskTemplate.ForceUpdate++
	}
	spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(s.arg))}
	return s.arg, d.call(ctx, "POST", fmt.Sprintf("/services/%s/update?version=%d", now.ID, now.Version.Index), spec, nil)
}

func (w *world) service(name string, replicas int) swarm.ServiceSpec {
	file := &swarm.SecretReferenceFileTarget{Name: secretName, UID: "0", GID: "0", Mode: 0o400}
	spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}, TaskTemplate: swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{
			Image: w.image, Command: subscriber(name), StopSignal: "KILL",
			Secrets: []*swarm.SecretReference{{SecretID: w.secret, SecretName: secretName, File: file}},
		},
		Networks: []swarm.NetworkAttachmentConfig{{Target: serviceNet}}, RestartPolicy: &swarm.RestartPolicy{Delay: new(time.Second)},
	}}
	spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Monitor: time.Second} // without a listener, a task is ready after Monitor
	spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(replicas))}
	return spec
}

// checkServices checks that each service has its acknowledged replica count, with one running task per slot, and that
// hosts hold secrets only for running tasks.
func (w *world) checkServices(ctx context.Context, lists [][]container) error {
	all, err := w.listServices(ctx)
	if err != nil {
		return err
	}

	run := map[string]int{} // by slot
	for i, list := range lists {
		here := 0
		for _, b := range list {
			if b.isTask() && b.running() {
				run[b.slot()]++
				here++
			}
		}
		files, _ := os.ReadDir(w.hosts[i].Path("/run/minictl/tasks")) // none before the first
		if len(files) != here {
			return fmt.Errorf("host%d has the secrets of %d tasks, and runs %d", i+1, len(files), here)
		}
	}

	if run[ledger+".1"] != 1 {
		return fmt.Errorf("the ledger is to have one replica, there are %v", run)
	}
	if err := errors.Join(w.checkCounts(ctx, all), w.checkSubscribers(lists)); err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for n := range services {
		name := serviceName(n)
		want, there := all[name]
		if told := w.wanted[name]; told != unsureCount && !w.recovered && told != want {
			return fmt.Errorf("%s is to have %d replicas (it is there: %v), a user was told %d", name, want, there, told)
		}
		slots := slices.DeleteFunc(sortedNames(run), func(s string) bool { return !strings.HasPrefix(s, name+".") })
		if len(slots) != want || slices.ContainsFunc(slots, func(s string) bool { return run[s] > 1 }) {
			return fmt.Errorf("%s is to have %d replicas, there are %v", name, want, run)
		}
	}
	return nil
}

// checkCounts checks that every manager reports the given numbers of running replicas, by service.
func (w *world) checkCounts(ctx context.Context, want map[string]int) error {
	for _, i := range w.roles.managers() {
		var list []swarm.Service
		if err := w.daemons[i].call(ctx, "GET", "/services?status=true", nil, &list); err != nil {
			return err
		}

		got := map[string]int{}
		for _, s := range withoutSite(list) {
			got[s.Spec.Name] = int(s.ServiceStatus.RunningTasks)
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("host%d counts the replicas %v, want %v", i+1, got, want)
		}
	}
	return nil
}

// listServices returns each service's desired replicas, or an error if the managers disagree.
func (w *world) listServices(ctx context.Context) (map[string]int, error) {
	var first string
	out := map[string]int{}
	for _, i := range w.roles.managers() {
		var list []swarm.Service
		if err := w.daemons[i].call(ctx, "GET", "/services", nil, &list); err != nil {
			return nil, err
		}
		clear(out)
		for _, s := range withoutSite(list) {
			out[s.Spec.Name] = int(*s.Spec.Mode.Replicated.Replicas)
		}
		if first == "" {
			first = fmt.Sprint(out)
		}
		if got := fmt.Sprint(out); got != first {
			return nil, fmt.Errorf("one manager has the services %s, host%d %s", first, i+1, got)
		}
	}
	return out, nil
}

// knowServices makes the current replica counts the expected ones.
func (w *world) knowServices(ctx context.Context) {
	all, err := w.listServices(ctx)
	if err != nil {
		w.violate("services: %w", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for n := range services {
		w.wanted[serviceName(n)] = all[serviceName(n)]
	}
}

// drain moves a host's tasks elsewhere before it leaves.
func (w *world) drain(ctx context.Context, host int) error {
	d := w.daemons[w.roles.manager(host)]
	err := w.eventually(ctx, w.patience, func() error {
		var n swarm.Node
		if err := d.call(ctx, "GET", fmt.Sprintf("/nodes/host%d", host+1), nil, &n); err != nil {
			return err
		}
		n.Spec.Availability = swarm.NodeAvailabilityDrain
		return d.call(ctx, "POST", fmt.Sprintf("/nodes/%s/update?version=%d", n.ID, n.Version.Index), n.Spec, nil)
	})
	if err != nil {
		return fmt.Errorf("drain host%d: %w", host+1, err)
	}

	return w.eventually(ctx, w.patience, func() error {
		list, err := w.daemons[host].containers(ctx)
		if i := slices.IndexFunc(list, func(b container) bool { return b.isTask() && b.running() }); i >= 0 {
			return fmt.Errorf("%s still runs on host%d, which is drained", list[i].Name, host+1)
		}
		return err
	})
}

// tearDownServices removes the services, their secret, their network and the volume.
func (w *world) tearDownServices(ctx context.Context) {
	for _, path := range []string{
		"/services/" + serviceName(0), "/services/" + serviceName(1), "/services/" + ledger, "/services/" + visitor.Site,
		"/secrets/" + secretName, "/networks/" + serviceNet, "/volumes/" + ledger,
	} {
		d := w.daemons[w.roles.manager(w.ledgerHost)]
		if strings.HasPrefix(path, "/volumes/") {
			d = w.daemons[w.ledgerHost]
		}

		err := w.eventually(ctx, w.patience, func() error {
			err := d.call(ctx, "DELETE", path, nil, nil)
			if codeOf(err) == http.StatusNotFound {
				return nil
			}
			return err
		})
		if err != nil {
			w.violate("clean up: %s: %w", path, err)
		}
	}
}
