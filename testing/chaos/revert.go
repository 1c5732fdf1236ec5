package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// revert takes a host back to a snapshot of its disk, while users go on. The cluster must converge or name the choice, and
// keep or list what a remaining manager knew.
func (w *world) revert(ctx context.Context, a accident) error {
	h, typist := w.hosts[a.host], w.roles.manager(a.host)
	saved := h.SaveDisk()
	defer saved.Remove()

	w.play(ctx, a.rounds[:2])
	if w.encrypted {
		w.hosts[typist].MustMinictl("cluster", "update", "--rotate-keys")
	}

	// The configs mark the two histories.
	acknowledged := []string{"before-the-revert"}
	if err := w.addConfig(ctx, typist, acknowledged[0]); err != nil {
		return err
	}
	if err := w.eventually(ctx, w.patience, func() error { _, err := w.agreedConfigs(ctx); return err }); err != nil {
		return err
	}
	if slices.Equal(w.roles.managers(), []int{a.host}) { // nobody else has the whole store
		acknowledged, w.recovered = nil, true
		clear(w.mustExist)
	}

	w.cut(a.host)
	h.Revert(saved)
	w.powerOn(a.host)
	for slot := range slotsPerHost {
		w.expectation(containerName(a.host, slot)).sure = false
	}
	h.RestartDaemon()

	if w.addConfig(ctx, typist, "after-the-revert") == nil {
		acknowledged = append(acknowledged, "after-the-revert")
	}
	w.play(ctx, a.rounds[2:])

	listed, err := w.chooseHistory(ctx, w.roles.manager(a.other))
	if err != nil {
		return err
	}
	return w.checkConfigs(ctx, slices.DeleteFunc(acknowledged, func(name string) bool { return strings.Contains(listed, name) }))
}

// chooseHistory waits until the cluster is one again, and keeps a manager's history if that manager asks for the choice. It
// returns what the command has printed.
func (w *world) chooseHistory(ctx context.Context, host int) (listed string, err error) {
	var halted bool
	err = w.eventually(ctx, w.patience, func() error {
		s, err := w.daemons[host].status(ctx)
		if halted = hasError(s.Findings, "fork"); halted || err != nil {
			return err
		}
		return errors.Join(w.addConfig(ctx, host, "sign-of-life"), w.oneCluster(ctx, 0))
	})
	if err != nil || !halted {
		return "", err
	}

	w.count.add(&w.count.calls, "history chosen")
	w.recovered = true
	out, errs, code := w.hosts[host].Minictl("cluster", "recover", "--force")
	w.log(fmt.Sprintf("  host%d keeps its history: %q", host+1, out+errs))
	if code != 0 {
		return "", fmt.Errorf("cluster recover: %s", errs)
	}
	return out + errs, w.oneCluster(ctx, w.patience)
}

// addConfig succeeds if the config exists afterwards.
func (w *world) addConfig(ctx context.Context, host int, name string) error {
	spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(name)}
	if err := w.daemons[host].call(ctx, "POST", "/configs/create", spec, nil); codeOf(err) != http.StatusConflict {
		return err
	}
	return nil
}

// checkConfigs waits until all managers have the same configs, the wanted ones among them. Then it removes all.
func (w *world) checkConfigs(ctx context.Context, want []string) error {
	var names []string
	err := w.eventually(ctx, w.patience, func() (err error) {
		names, err = w.agreedConfigs(ctx)
		if i := slices.IndexFunc(want, func(name string) bool { return !slices.Contains(names, name) }); err == nil && i >= 0 {
			return fmt.Errorf("the config %s is gone, and no command has listed it", want[i])
		}
		return err
	})

	for _, name := range names {
		err = errors.Join(err, w.daemons[w.roles.manager(0)].call(ctx, "DELETE", "/configs/"+name, nil, nil))
	}
	return err
}

// agreedConfigs returns the configs' names, or an error if the managers list different ones.
func (w *world) agreedConfigs(ctx context.Context) (first []string, err error) {
	for n, i := range w.roles.managers() {
		var list []swarm.Config
		if err := w.daemons[i].call(ctx, "GET", "/configs", nil, &list); err != nil {
			return nil, err
		}

		var names []string
		for _, c := range list {
			names = append(names, c.Spec.Name)
		}
		slices.Sort(names)
		if n == 0 {
			first = names
		}
		if !slices.Equal(names, first) {
			return nil, fmt.Errorf("one manager has the configs %v, host%d %v", first, i+1, names)
		}
	}
	return first, nil
}
