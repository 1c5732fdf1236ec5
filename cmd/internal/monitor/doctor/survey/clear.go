package survey

import (
	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// inClear returns the note on traffic that crosses the internet in clear, if any does.
func (s *Survey) inClear() []api.Finding {
	note, found := summary.Unencrypted(s.cluster.Members())
	if !found {
		return nil
	}

	if s.cluster.Self().IsWorker() {
		note.Advice = "Only a manager can change that."
	}
	return []api.Finding{note}
}

// wouldBeInClear is inClear for two hosts that are yet to form a cluster.
func wouldBeInClear(a, b cluster.Node) []api.Finding {
	note, found := summary.Unencrypted([]cluster.Member{{Node: a}, {Node: b}})
	if !found {
		return nil
	}

	note.Cure, note.Advice = "", "Create the cluster with `minictl cluster init --encrypt`, or run `"+note.Cure+"` in one that exists."
	return []api.Finding{note}
}
