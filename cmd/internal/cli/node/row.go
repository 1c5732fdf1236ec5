package node

import (
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

const defaultTable = "table {{.ID}}{{if .Self}} *{{else}}  {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}" +
	"\t{{.Role}}\t{{.Address}}\t{{.EngineVersion}}"

// listFormat expands "table". mixed is whether there are workers, which the managers must be told from. far is whether there are
// tunnels or NAT, without which all paths are alike.
func listFormat(format string, quiet, mixed, far bool) formatter.Format {
	switch {
	case format != formatter.TableFormatKey:
		return formatter.Format(format)
	case quiet:
		return formatter.DefaultQuietFormat
	}

	table := formatter.Format(defaultTable)
	if mixed {
		table += "\t{{.ManagerStatus}}"
	}
	if far {
		table += "\t{{.Path}}"
	}
	return table
}

func header() *row {
	return &row{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"ID": "ID", "Self": "", "Hostname": "HOSTNAME", "Status": "STATUS", "Availability": "AVAILABILITY",
		"Role": "ROLE", "ManagerStatus": "MANAGER STATUS", "Address": "ADDRESS", "DataPathAddress": "DATA PATH",
		"Endpoints": "ENDPOINTS", "EngineVersion": "VERSION", "Path": "PATH", "DialOut": "DIAL-OUT",
	}}}
}

// row is one node as templates see it; the methods are the fields' names, docker's where docker has them.
type row struct {
	formatter.HeaderContext
	n      api.ClusterNodeStatus
	self   bool
	docker swarm.Node
}

// MarshalJSON serves --format json.
func (r *row) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// ID is the node's whole ID.
func (r *row) ID() string { return r.n.ID }

// Self reports whether the node is the daemon's own.
func (r *row) Self() bool { return r.self }

// Hostname is the node's name.
func (r *row) Hostname() string { return r.n.Name }

// Status is Ready or Down.
func (r *row) Status() string { return r.n.Status }

// Availability is Active, Pause or Drain.
func (r *row) Availability() string { return formatter.PrettyPrint(r.docker.Spec.Availability) }

// Role is voter, learner, witness or worker; the leader is marked.
func (r *row) Role() string {
	if r.n.Leader {
		return r.n.Role + " (leader)"
	}
	return r.n.Role
}

// ManagerStatus is the role in docker's terms: Leader, Reachable, Unreachable, or empty for a worker.
func (r *row) ManagerStatus() string {
	switch {
	case r.n.Leader:
		return "Leader"
	case r.docker.Spec.Role != swarm.NodeRoleManager:
		return ""
	case r.n.Status == "Ready":
		return "Reachable"
	}
	return "Unreachable"
}

// Address is where the node's control port answers.
func (r *row) Address() string { return r.n.Addr }

// DataPathAddress is where the containers' traffic goes.
func (r *row) DataPathAddress() string { return r.n.DataPathAddr }

// Path says how containers' packets get to the node from the daemon's own. It is empty for that one, and for a witness.
func (r *row) Path() string {
	if r.n.Path == nil {
		return ""
	}
	return r.n.Path.String()
}

// DialOut reports whether the node is behind a router that forwards no port.
func (r *row) DialOut() bool { return r.n.DialOut }

// Endpoints counts the node's endpoints on global networks.
func (r *row) Endpoints() int { return r.n.Endpoints }

// EngineVersion is the daemon's version.
func (r *row) EngineVersion() string { return r.n.Version }
