package cluster

import (
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
)

// nodeRows returns the headings and one row per node, and marks this host with a star.
func nodeRows(st api.ClusterStatus) [][]string {
	rows := [][]string{{"NODE", "ID", "STATUS", "ROLE", "ADDRESS", "DATA PATH", "ENDPOINTS", "VERSION"}}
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
		rows = append(rows, []string{name, n.ID, n.Status, role, dash(n.Addr), dash(n.DataPathAddr), strconv.Itoa(n.Endpoints), n.Version})
	}
	return rows
}

// dash replaces an empty value, such as the address of a single host, with "-".
func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
