package server

import (
	"cmp"
	"context"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// clusterRoutes are minictl's extension of the API. Docker's equivalents in swarm.go cover only part of them.
func (s *server) clusterRoutes() []route {
	return []route{
		{"POST", "/cluster/init", s.clusterInit},
		{"POST", "/cluster/join", s.clusterJoin},
		{"POST", "/cluster/leave", s.clusterLeave},
		{"GET", "/cluster/token", s.clusterToken},
		{"POST", "/cluster/token", s.clusterToken},
		{"POST", "/cluster/role", s.inSwarm(s.clusterRole)},
		{"GET", "/cluster/status", s.clusterStatus},
		{"GET", "/cluster/containers", s.clusterContainers},
		{"POST", "/cluster/recover", s.clusterRecover},
		{"POST", "/cluster/rejoin", s.clusterRejoin},
		{"POST", "/cluster/rejoin/plan", s.clusterRejoinPlan},
		{"DELETE", "/cluster/rejoin/dropped", s.clusterDismissDropped},
		{"POST", "/cluster/advertise", s.clusterAdvertise},
		{"POST", "/cluster/accept", s.clusterAccept},
		{"POST", "/cluster/claim", s.clusterClaim},
		{"POST", "/cluster/find", s.clusterFind},
		{"GET", "/cluster/backup", s.clusterBackup},
		{"POST", "/cluster/restore", s.clusterRestore},
		{"GET", "/cluster/ca", s.clusterCA},
		{"POST", "/cluster/ca", s.clusterRotateCA},
		{"GET", "/cluster/update", s.clusterUpdateProgress},
		{"POST", "/cluster/update", s.clusterUpdate},
		{"POST", "/cluster/doctor", s.clusterDoctor},
		{"GET", "/cluster/findings", s.clusterFindings},
		{"POST", "/cluster/dial", s.clusterDial},
	}
}

// clusterInit creates a cluster and returns the join command for other hosts.
func (s *server) clusterInit(w http.ResponseWriter, c *call) error {
	var req api.ClusterInitRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	res, err := s.Cluster.ClusterInit(ctx, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// clusterJoin rejects an incomplete request before the host discards any state for the join.
func (s *server) clusterJoin(w http.ResponseWriter, c *call) error {
	var req api.ClusterJoinRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	if req.Token == "" || req.Remote == "" {
		return apierror.Invalid("join cluster: token and address of a member are needed; \"minictl cluster token\" on a manager prints both")
	}
	ctx, cancel := c.detached()
	defer cancel()
	res, err := s.Cluster.ClusterJoin(ctx, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// clusterLeave makes this host a cluster of its own again.
func (s *server) clusterLeave(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterLeave(ctx, c.flag("force")) })
}

// clusterToken rotates with POST only: a GET must be safe to repeat.
func (s *server) clusterToken(w http.ResponseWriter, c *call) error {
	rotate := c.flag("rotate")
	if rotate && c.Method != http.MethodPost {
		return apierror.Invalid("rotate cluster token: use POST")
	}

	role := cmp.Or(swarm.NodeRole(c.text("role")), swarm.NodeRoleManager)
	if err := checkRole(role); err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()
	token, err := s.Cluster.ClusterToken(ctx, role, rotate)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, token)
}

// clusterRecover makes this host the leader of a new epoch, or describes the effects in a dry run.
func (s *server) clusterRecover(w http.ResponseWriter, c *call) error {
	var req api.ClusterRecoverRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	res, err := s.Cluster.ClusterRecover(ctx, req.DryRun)
	if err != nil {
		return err
	}
	res.Summary = orEmpty(res.Summary)
	return writeJSON(w, http.StatusOK, res)
}

// clusterRejoin abandons this partition's state after the cluster was recovered in two places.
func (s *server) clusterRejoin(w http.ResponseWriter, c *call) error {
	var req api.ClusterRejoinRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterRejoin(ctx, req) })
}

// clusterRejoinPlan is no dry run of clusterRejoin, because an older daemon would ignore that field, and rejoin.
func (s *server) clusterRejoinPlan(w http.ResponseWriter, c *call) error {
	var req api.ClusterRejoinRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	plan, err := s.Cluster.ClusterRejoinPlan(c.Context(), req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, plan)
}

func (s *server) clusterDismissDropped(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, s.Cluster.ClusterDismissDropped)
}

func (s *server) clusterAdvertise(w http.ResponseWriter, c *call) error {
	var req api.ClusterAdvertiseRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Cluster.ClusterAdvertise(ctx, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// clusterAccept lets a member of a restored backup come back.
func (s *server) clusterAccept(w http.ResponseWriter, c *call) error {
	var req api.ClusterAcceptRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterAccept(ctx, req.Node) })
}

func (s *server) clusterClaim(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, s.Cluster.ClusterClaim)
}

// clusterFind tells this host where another has moved to.
func (s *server) clusterFind(w http.ResponseWriter, c *call) error {
	var req api.ClusterFindRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	res, err := s.Cluster.ClusterFind(c.Context(), req.Node, req.Addr)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, res)
}

// clusterBackup sends the backup unencrypted, since API clients are root anyway. The CLI encrypts it before saving.
func (s *server) clusterBackup(w http.ResponseWriter, c *call) error {
	w.Header().Set("Content-Type", "application/json")
	if err := s.Cluster.ClusterBackup(c.Context(), w); err != nil {
		w.Header().Del("Content-Type")
		return err
	}
	return nil
}

// clusterRestore takes the output of clusterBackup as its body.
func (s *server) clusterRestore(w http.ResponseWriter, c *call) error {
	if err := c.checkJSON(); err != nil {
		return err
	}
	ctx, cancel := c.detached()
	defer cancel()
	req := api.ClusterRestoreRequest{
		AdvertiseAddr: c.text("advertise-addr"), ListenAddr: c.text("listen-addr"), DataPathAddr: c.text("data-path-addr"),
	}
	res, err := s.Cluster.ClusterRestore(ctx, req, c.Body)
	if err != nil {
		return err
	}
	res.Missing = orEmpty(res.Missing)
	return writeJSON(w, http.StatusOK, res)
}

// clusterCA reports the progress of a CA rotation.
func (s *server) clusterCA(w http.ResponseWriter, c *call) error {
	r, err := s.Cluster.ClusterRotation(c.Context())
	if err != nil {
		return err
	}
	r.Waiting = orEmpty(r.Waiting)
	return writeJSON(w, http.StatusOK, r)
}

// clusterRotateCA returns once the rotation has started, because completing it may have to wait for other hosts.
func (s *server) clusterRotateCA(w http.ResponseWriter, c *call) error {
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterRotateCA(ctx, c.flag("finish")) })
}

// clusterStatus waits only a fraction of a second for other hosts, because it is needed most when they are down.
func (s *server) clusterStatus(w http.ResponseWriter, c *call) error {
	status, err := s.Cluster.ClusterStatus(c.Context())
	if err != nil {
		return err
	}
	status.Nodes, status.Summary = orEmpty(status.Nodes), orEmpty(status.Summary)
	switch {
	case s.Overview != nil:
		status.Verdict, status.Findings = s.Overview.Judge(c.Context())
	case s.Doctor != nil:
		status.Findings = s.Doctor.Findings(c.Context())
	}

	if s.Copies != nil && s.checkManager(c.Context()) == nil {
		status.Copies, _ = s.Copies.VolumeCopyStatus(c.Context()) // the findings have the error
		status.Jobs, _ = s.Service.JobList(c.Context())
	}
	if s.Edge != nil && s.checkManager(c.Context()) == nil {
		status.Routes, _ = s.Edge.RouteNames(c.Context())
		status.Edge, _ = s.Edge.EdgeSettings(c.Context())
	}
	return writeJSON(w, http.StatusOK, status)
}

// clusterContainers lists the containers of all hosts, including the last known ones of hosts that are down.
func (s *server) clusterContainers(w http.ResponseWriter, c *call) error {
	if s.Overview == nil {
		return errdefs.ErrNotImplemented.WithMessage("this host runs no containers, and knows of none")
	}
	return writeJSON(w, http.StatusOK, orEmpty(s.Overview.Everywhere(c.Context())))
}

// clusterUpdate returns once the change is stored, because completing it may have to wait for other hosts.
func (s *server) clusterUpdate(w http.ResponseWriter, c *call) error {
	var req api.ClusterUpdateRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	return c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterUpdate(ctx, req) })
}

func (s *server) clusterUpdateProgress(w http.ResponseWriter, c *call) error {
	p, err := s.Cluster.ClusterUpdateProgress(c.Context())
	if err != nil {
		return err
	}
	p.Waiting = orEmpty(p.Waiting)
	return writeJSON(w, http.StatusOK, p)
}
