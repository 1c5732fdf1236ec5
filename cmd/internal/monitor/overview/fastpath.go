package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/netdriver/fastpath"
)

// describeFastPath adds a note that says where the fast path is active, if any host has it on. The fast path is an
// optional way to forward overlay packets with BPF, which bypasses the kernel's bridge and VXLAN device.
func describeFastPath(hosts []Host, add func(api.Finding)) {
	var active []string
	lacking := map[string][]string{} // hosts, by the reason
	isOn := false
	for _, h := range hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		isOn = isOn || h.Report.FastPath != nil
		if reason := whyNoFastPath(h.Report.FastPath); reason != "" {
			lacking[reason] = append(lacking[reason], h.Name)
		} else {
			active = append(active, h.Name)
		}
	}
	if !isOn {
		return
	}

	note := problem.FastPath
	var sentences []string
	if len(active) > 0 {
		sentences = append(sentences, "The fast path is active on "+list(active)+".")
	}
	for _, reason := range slices.Sorted(maps.Keys(lacking)) {
		note = problem.FastPathPartial
		sentences = append(sentences, "Packets of "+list(lacking[reason])+" take the usual path: "+reason+".")
	}
	if len(active) == 0 {
		sentences = append(sentences, "To turn the fast path off, run `minictl cluster update --fast-path=false`.")
	}
	add(note.New("", api.Finding{Cause: strings.Join(sentences, " ")}))
}

// whyNoFastPath returns why some or all of a host's overlay packets do not take the fast path, or "".
func whyNoFastPath(state *fastpath.State) string {
	switch {
	case state == nil:
		return "the setting has not arrived"
	// Nothing keeps the fast path off on this host, but it reaches only some of the hosts that share a network with it.
	case state.Obstacle == "" && state.Active < state.Peers:
		return fmt.Sprintf("those for %d of %d hosts, which lack the fast path or are behind a firewall, IPsec or another interface",
			state.Peers-state.Active, state.Peers)
	}
	return state.Obstacle
}
