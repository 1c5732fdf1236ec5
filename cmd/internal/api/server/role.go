package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// managersOnly reports whether a worker refuses the route. In the cluster's families that is the default, because a worker
// has only outlines of their objects. This is for the user's sake: the managers enforce a worker's rights themselves.
func (r *route) managersOnly() bool {
	switch r.pattern {
	case "/swarm/init", "/swarm/join", "/swarm/leave",
		"/cluster/init", "/cluster/join", "/cluster/leave", "/cluster/restore", "/cluster/rejoin", "/cluster/find",
		"/cluster/rejoin/plan", "/cluster/rejoin/dropped", "/cluster/advertise",
		"/cluster/claim", "/cluster/status", "/cluster/doctor", "/cluster/findings":
		return false
	case "/volumes/move":
		return true
	}

	family, _, _ := strings.Cut(strings.TrimPrefix(r.pattern, "/"), "/")
	return slices.Contains([]string{"cluster", "swarm", "nodes", "services", "tasks", "secrets", "configs", "copies"}, family)
}

// checkManager returns docker's refusal on a worker, followed by where to go.
func (s *server) checkManager(ctx context.Context) error {
	if s.System.SwarmState(ctx) != "active/worker" {
		return nil
	}

	text := "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. " +
		"Please run this command on a manager node or promote the current node to a manager."
	if names := s.Cluster.Managers(); len(names) > 0 {
		text += " Managers: " + strings.Join(names, ", ") + "."
	}
	return apierror.Unavailable("%s", text)
}

// clusterRole promotes or demotes a node.
func (s *server) clusterRole(w http.ResponseWriter, c *call) error {
	var req api.ClusterRoleRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	if err := checkRole(req.Role); err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Cluster.ClusterRole(ctx, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

func checkRole(role swarm.NodeRole) error {
	if role != swarm.NodeRoleManager && role != swarm.NodeRoleWorker {
		return apierror.Invalid("invalid role %s: want manager or worker", input.Quote(string(role)))
	}
	return nil
}
