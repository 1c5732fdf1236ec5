package survey

import (
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// inClear returns the note on traffic that crosses the internet in clear, if any does.
func (s *Survey) inClear() []api.Finding {
	note, found := summary.Unencrypted(s.cluster.Members())
	isRefused := func(m cluster.Member) bool { return s.tunnels.Refuses(m.DataPath) }
	if !found || slices.ContainsFunc(s.cluster.Members(), isRefused) { // the status has a problem for that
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

	note.Cure, note.Advice = "", "These hosts need an encrypted cluster: check its ports with --encrypt."
	return []api.Finding{note}
}
