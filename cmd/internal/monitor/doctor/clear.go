package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
)

// KindInClear is a note, since encryption is the user's choice.
const KindInClear = "in-clear"

// InClear returns the note that hosts with public addresses send containers' traffic in clear, if members do.
func InClear(members []cluster.Member) (note api.Finding, found bool) {
	var public []string
	for _, m := range members {
		if m.Tunnel.Encrypted && !m.IsWorker() {
			return note, false
		}
		if !m.Witness && api.Public(m.DataPath) {
			public = append(public, m.Name)
		}
	}

	slices.Sort(public)
	return InClearAt(public), len(public) > 0
}

// InClearAt is InClear for the names of such hosts.
func InClearAt(public []string) api.Finding {
	const named = 6
	who := list(public) + " have addresses"
	switch {
	case len(public) == 1:
		who = public[0] + " has an address"
	case len(public) > named:
		who = fmt.Sprintf("%s and %d more hosts have addresses", strings.Join(public[:named-1], ", "), len(public)-named+1)
	}

	return api.Finding{
		Kind: KindInClear, Severity: api.SeverityNote, Hosts: public, Cure: "minictl cluster update --encrypt",
		Cause: "Containers' traffic between hosts is not encrypted, and " + who + " on the internet: others may read and forge it.",
	}
}
