package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// The 0.1 builds did not look for second servers. The releases from 0.2.0 to 0.4.0 recorded the mounts that they found in use at their
// first start, and never took two of those for second servers.

// excusedMountsFile is that record. Only Commit removes it, because a release that misses it makes it anew.
const excusedMountsFile = "legacy-mounts.json"

type excusedMount struct {
	Owner  string `json:"owner"` // see mountOwner
	Source string `json:"source"`
	Target string `json:"target"`
}

// mountOwner returns a name that a container has in common with those that replace it.
func mountOwner(spec *container.Spec) string { return cmp.Or(writers.Replica(spec), spec.Name) }

// announceSecondServers changes nothing. It names the pairs of containers that need the label of consent from now on.
func announceSecondServers(_ context.Context, h Host) error {
	excused, err := excusedContainers(h)
	if err != nil || len(excused) < 2 {
		return err
	}
	cfg := volumes.Config{Log: slog.New(slog.DiscardHandler), State: h.State, Dir: filepath.Join(h.Config.DataRoot, "volumes")}
	found, err := volumes.FindSecondServers(cfg, excused)
	if err != nil {
		return err
	}

	var sentences []string
	for _, second := range found {
		sentences = append(sentences, describeSecondServer(second))
	}
	slices.Sort(sentences)
	for _, sentence := range slices.Compact(sentences) { // the replicas of a service make the same sentence
		h.Notify(sentence)
	}
	return nil
}

// excusedContainers returns one container for each owner of an excused mount, the latest if there are several.
func excusedContainers(h Host) ([]state.Container, error) {
	var mounts []excusedMount
	text, err := os.ReadFile(filepath.Join(h.Root, excusedMountsFile))
	hasFile := err == nil && json.Unmarshal(text, &mounts) == nil

	byOwner := map[string]state.Container{}
	err = state.Each(h.State, state.Containers, func(c state.Container) {
		owner := mountOwner(&c.Spec)
		isExcused := slices.ContainsFunc(c.Spec.Mounts, func(m container.Mount) bool {
			return slices.Contains(mounts, excusedMount{Owner: owner, Source: cmp.Or(m.Name, m.Source), Target: m.Target})
		})
		if !hasFile {
			isExcused = c.Status.Active() || c.Status.Interrupted
		}
		if other, hasOther := byOwner[owner]; isExcused && (!hasOther || c.Status.StartedAt.After(other.Status.StartedAt)) {
			byOwner[owner] = c
		}
	})

	return slices.SortedFunc(maps.Values(byOwner), func(a, b state.Container) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) }), err
}

func describeSecondServer(second volumes.SecondServer) string {
	const label = api.LabelSharedData + "=true"
	serviceOf := func(spec container.Spec) string {
		if writers.Replica(&spec) == "" {
			return ""
		}
		return spec.Config.Labels[object.LabelServiceName]
	}
	nameOf := func(spec container.Spec) string {
		if service := serviceOf(spec); service != "" {
			return "service " + service
		}
		return "container " + spec.Name
	}

	// One label is enough, and a service gets it most easily.
	labelled, other := second.Pair[0], second.Pair[1]
	if serviceOf(labelled) == "" && serviceOf(other) != "" {
		labelled, other = other, labelled
	}
	service := serviceOf(labelled)

	who := "The " + nameOf(labelled) + " and the " + nameOf(other)
	if service != "" && service == serviceOf(other) {
		who = "The replicas of " + service
	}
	effect := "run the same server on %s, so one will no longer start while the other runs"
	if !second.IsCertain {
		effect = "share %s, so one will no longer start while the other runs the same server there"
	}

	remedy := fmt.Sprintf("create %s anew with --label %s", labelled.Name, label)
	if service != "" && labelled.Config.Labels[api.LabelComposeProject] != "" {
		remedy = fmt.Sprintf("add %s to the labels of %s in its compose file, and deploy", label, service)
	} else if service != "" {
		remedy = fmt.Sprintf("run minictl service update --container-label-add %s %s", label, service)
	}
	return fmt.Sprintf("%s %s: to keep both, %s.", who, fmt.Sprintf(effect, volume.Describe(second.Source)), remedy)
}
