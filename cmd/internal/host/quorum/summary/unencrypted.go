package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Unencrypted returns the note that hosts with public addresses send containers' traffic in clear, if members do.
func Unencrypted(members []cluster.Member) (note api.Finding, found bool) {
	var public []string
	for _, m := range members {
		if m.Tunnel.Encrypted && !m.IsWorker() {
			return note, false
		}
		if m.HasPublicDataPath() {
			public = append(public, m.Name)
		}
	}

	slices.Sort(public)
	return UnencryptedAt(public), len(public) > 0
}

// UnencryptedAt is Unencrypted for the names of such hosts.
func UnencryptedAt(public []string) api.Finding {
	const named = 6
	var who string
	last := len(public) - 1
	switch {
	case len(public) == 1:
		who = public[0] + " has an address"
	case len(public) > named:
		who = fmt.Sprintf("%s and %d more hosts have addresses", strings.Join(public[:named-1], ", "), len(public)-named+1)
	case len(public) > 1:
		who = strings.Join(public[:last], ", ") + " and " + public[last] + " have addresses"
	}

	return problem.Unencrypted.New("", api.Finding{
		Hosts: public,
		Cause: "Containers' traffic between hosts is not encrypted, and " + who + " on the internet: others may read and forge it.",
	})
}
