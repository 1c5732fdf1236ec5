package volumes

import (
	"errors"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// SecondServer is a pair of containers of which one would be held back while the other runs.
type SecondServer struct {
	Pair   [2]container.Spec
	Source string // the volume or the host's path that they share
	// IsCertain is false if the verdict needs the processes of a container that does not run, or has only just started.
	IsCertain bool
}

// FindSecondServers judges each pair of existing containers as a start would. It changes nothing, so another daemon may be running them.
func FindSecondServers(cfg Config, containers []state.Container) (found []SecondServer, err error) {
	v := New(cfg)
	if err := v.table.load(); err != nil {
		return nil, err
	}

	var facts []*writers.Container
	for _, c := range containers {
		pid := 0
		if c.Status.Running() {
			pid = c.Status.Pid
		}
		facts = append(facts, v.Runs.describeHolder(v.Runs.newRun(c.Spec, volume.MountRequirements{}, pid, c.Status.StartedAt)))
	}

	for i, a := range facts {
		for _, b := range facts[i+1:] {
			if pair, isFound := judgePair(a, b); isFound {
				found = append(found, pair)
			}
		}
	}
	return found, nil
}

func judgePair(a, b *writers.Container) (pair SecondServer, isFound bool) {
	shared, shares := writers.SharedWithoutConsent(a, b)
	pair = SecondServer{Pair: [2]container.Spec{*a.Spec, *b.Spec}, Source: shared.Source}
	if !shares || !a.Started || !b.Started {
		return pair, shares
	}

	var kinds []volume.BusyKind
	for _, order := range [][2]*writers.Container{{a, b}, {b, a}} {
		_, err := writers.Decide(order[0], []*writers.Container{order[1]})
		if busy, isBusy := errors.AsType[*volume.BusyError](err); isBusy {
			kinds = append(kinds, busy.Kind)
		}
	}
	pair.IsCertain = slices.Contains(kinds, volume.SecondServer)
	return pair, len(kinds) > 0
}
