package cluster

import (
	"fmt"
	"io"

	"github.com/docker/cli/cli/command/formatter/tabwriter"

	"github.com/minictl/minictl/cmd/internal/api"
)

// table prints one row per node, and marks this host with a star.
func table(out io.Writer, st api.ClusterStatus) error {
	w := tabwriter.NewWriter(out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(w, "NODE\tID\tSTATUS\tROLE\tADDRESS\tDATA PATH\tENDPOINTS\tVERSION")
	for _, n := range st.Nodes {
		name := n.Name
		if n.ID == st.Self {
			name += " *"
		}
		role := n.RoleText()
		if n.Leader {
			role += " (leader)"
		}
		if n.DialOut {
			n.Addr += " (dials out)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\n", name, n.ID, n.Status, role,
			dash(n.Addr), dash(n.DataPathAddr), n.Endpoints, n.Version)
	}
	return w.Flush()
}

// dash replaces an empty value, such as the address of a single host, with "-".
func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
