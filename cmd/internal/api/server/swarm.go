package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// swarmRoutes let docker swarm init, join, leave and docker node ls work. Every host is a manager in docker's sense:
// there are no workers, and one token for all.
func (s *server) swarmRoutes() []route {
	return []route{
		{"POST", "/swarm/init", s.swarmInit},
		{"POST", "/swarm/join", s.swarmJoin},
		{"POST", "/swarm/leave", s.swarmLeave},
		{"POST", "/swarm/update", s.swarmUpdate},
		{"GET", "/swarm", s.swarmInspect},
		{"GET", "/nodes", s.nodeList},
		{"GET", "/nodes/{id}", s.nodeInspect},
		{"DELETE", "/nodes/{id}", s.nodeRemove},
		{"POST", "/nodes/{id}/update", s.nodeUpdate},
	}
}

// swarmError maps wrong-state errors to 503 instead of 409, as docker does on the swarm routes.
func swarmError(err error) error {
	switch errdefs.Resolve(err) {
	case errdefs.ErrFailedPrecondition, errdefs.ErrConflict, errdefs.ErrAlreadyExists: //nolint:errorlint // Resolve returns a bare class
		return errdefs.ErrUnavailable.WithMessage(message(err))
	}
	return err
}

// swarmInit rejects options that it cannot honour. It ignores ListenAddr, because the cluster port is fixed.
func (s *server) swarmInit(w http.ResponseWriter, c *call) error {
	var req swarm.InitRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	switch {
	case req.ForceNewCluster:
		return s.swarmRecover(w, c)
	case req.AutoLockManagers || req.Spec.EncryptionConfig.AutoLockManagers:
		return apierror.Unsupported("--autolock is not supported; keep the daemon's data directory on an encrypted disk instead")
	case req.DataPathPort > math.MaxUint16:
		return apierror.Invalid("invalid data path port %d: must be below 65536", req.DataPathPort)
	}

	if err := checkAvailability(req.Availability); err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Cluster.ClusterInit(ctx, api.ClusterInitRequest{
		AdvertiseAddr: hostOf(req.AdvertiseAddr), DataPathAddr: hostOf(req.DataPathAddr), DataPathPort: uint16(req.DataPathPort),
		AddrPools: req.DefaultAddrPool, AddrPoolBits: int(req.SubnetSize),
	})
	if err == nil {
		err = s.setAvailability(ctx, req.Availability)
	}
	if err != nil {
		return swarmError(err)
	}
	return writeJSON(w, http.StatusOK, res.NodeID)
}

// setAvailability sets the availability of this host after it has become a member.
func (s *server) setAvailability(ctx context.Context, a swarm.NodeAvailability) error {
	if a == "" || a == swarm.NodeAvailabilityActive {
		return nil
	}
	node, err := s.Cluster.NodeInspect(ctx, "self")
	if err == nil {
		node.Spec.Availability = a
		err = s.Cluster.NodeUpdate(ctx, "self", node.Version.Index, node.Spec)
	}
	if err != nil {
		return fmt.Errorf("this host is a member now, but takes services' tasks: docker node update --availability %s self: %w", a, err)
	}
	return nil
}

// swarmRecover serves docker swarm init --force-new-cluster, a recovery without confirmation.
func (s *server) swarmRecover(w http.ResponseWriter, c *call) error {
	ctx, cancel := c.detached()
	defer cancel()
	res, err := s.Cluster.ClusterRecover(ctx, false)
	if err != nil {
		return swarmError(err)
	}
	return writeJSON(w, http.StatusOK, res.NodeID)
}

// swarmJoin accepts the same token for docker's worker and manager roles.
func (s *server) swarmJoin(w http.ResponseWriter, c *call) error {
	var req swarm.JoinRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	if err := checkAvailability(req.Availability); err != nil {
		return err
	}
	if len(req.RemoteAddrs) == 0 {
		return apierror.Invalid("at least 1 RemoteAddr is required to join")
	}

	ctx, cancel := c.detached()
	defer cancel()

	err := s.joinAny(ctx, req)
	if err == nil {
		err = s.setAvailability(ctx, req.Availability)
	}
	if err != nil {
		return swarmError(err)
	}

	w.WriteHeader(http.StatusOK)
	return nil
}

// joinAny tries the members in turn, moving on only if one is unavailable.
func (s *server) joinAny(ctx context.Context, req swarm.JoinRequest) (err error) {
	for _, remote := range req.RemoteAddrs {
		_, err = s.Cluster.ClusterJoin(ctx, api.ClusterJoinRequest{
			Token: req.JoinToken, Remote: remoteOf(remote),
			AdvertiseAddr: hostOf(req.AdvertiseAddr), DataPathAddr: hostOf(req.DataPathAddr),
		})
		if err == nil || !errdefs.IsUnavailable(err) {
			return err
		}
	}
	return err
}

// swarmLeave is clusterLeave with docker's statuses.
// swarmLeave follows docker, whose last manager needs force even if the swarm is empty.
func (s *server) swarmLeave(w http.ResponseWriter, c *call) error {
	force := c.flag("force")
	if !force && s.lastHost(c.Context()) {
		return errdefs.ErrUnavailable.WithMessage("this host is the last one of its cluster, " +
			"and leaving erases all services, secrets, configs and overlay networks: use --force to do that")
	}
	return swarmError(c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.ClusterLeave(ctx, force) }))
}

// lastHost reports whether this host has the only copy of a cluster's state.
func (s *server) lastHost(ctx context.Context) bool {
	st, err := s.Cluster.ClusterStatus(ctx)
	return err == nil && st.State == "cluster" && st.Store == "" && len(st.Nodes) == 1
}

// swarmUpdate rotates the token; there is no swarm-wide setting to change.
func (s *server) swarmUpdate(w http.ResponseWriter, c *call) error {
	var spec swarm.Spec
	if err := c.body(w, &spec); err != nil {
		return err
	}

	ca := spec.CAConfig
	switch {
	case ca.SigningCACert != "" || ca.SigningCAKey != "" || len(ca.ExternalCAs) > 0:
		return apierror.Unsupported("a certificate authority of your own (--ca-cert, --ca-key, --external-ca) is not supported; " +
			"leave these out and the cluster makes a new one")
	case ca.NodeCertExpiry != 0:
		return apierror.Unsupported("--cert-expiry is not supported; certificates are renewed automatically")
	case spec.EncryptionConfig.AutoLockManagers || c.flag("rotateManagerUnlockKey"):
		return apierror.Unsupported("--autolock is not supported; keep the daemon's data directory on an encrypted disk instead")
	case ca.ForceRotate > 0:
		return s.swarmRotateCA(c)
	case !c.flag("rotateWorkerToken") && !c.flag("rotateManagerToken"):
		return apierror.Unsupported("updating the swarm's settings is not supported; a cluster has none")
	}

	ctx, cancel := c.detached()
	defer cancel()

	if _, err := s.Cluster.ClusterToken(ctx, true); err != nil {
		return swarmError(err)
	}

	w.WriteHeader(http.StatusOK)
	return nil
}

// swarmRotateCA starts the rotation for docker swarm ca --rotate, which then polls for progress.
func (s *server) swarmRotateCA(c *call) error {
	ctx, cancel := c.detached()
	defer cancel()
	return swarmError(s.Cluster.ClusterRotateCA(ctx, false))
}

// swarmInspect is where docker swarm init and join-token read the token.
func (s *server) swarmInspect(w http.ResponseWriter, c *call) error {
	if s.System.SwarmState(c.Context()) == string(swarm.LocalNodeStateInactive) {
		return errNoManager()
	}

	info, err := s.System.Info(c.Context())
	if err != nil {
		return err
	}

	token, err := s.Cluster.ClusterToken(c.Context(), false)
	if err != nil {
		return swarmError(err)
	}

	out := swarm.Swarm{JoinTokens: swarm.JoinTokens{Worker: token.Token, Manager: token.Token}}
	if info.Swarm.Cluster != nil {
		out.ClusterInfo = *info.Swarm.Cluster
	}

	// The orchestration settings are fixed at docker's defaults.
	out.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(5))
	out.Spec.Dispatcher.HeartbeatPeriod = 5 * time.Second
	r, err := s.Cluster.ClusterRotation(c.Context())
	if err != nil {
		return swarmError(err)
	}

	out.RootRotationInProgress = r.UnderWay
	return writeJSON(w, http.StatusOK, out)
}

// nodeList is docker node ls; the client then asks /info which row is this host.
func (s *server) nodeList(w http.ResponseWriter, c *call) error {
	f, err := c.filters()
	if err != nil {
		return err
	}
	list, err := s.Cluster.NodeList(c.Context(), f)
	if err != nil {
		return swarmError(err)
	}
	return writeJSON(w, http.StatusOK, orEmpty(list))
}

// nodeInspect takes an ID or a name; docker resolves self by /info.
func (s *server) nodeInspect(w http.ResponseWriter, c *call) error {
	node, err := s.Cluster.NodeInspect(c.Context(), c.name)
	if err != nil {
		return swarmError(err)
	}
	return writeJSON(w, http.StatusOK, node)
}

// nodeRemove drops a host that is gone; docker answers 200 without a body.
func (s *server) nodeRemove(w http.ResponseWriter, c *call) error {
	return swarmError(c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.NodeRemove(ctx, c.name, c.flag("force")) }))
}

// nodeUpdate takes the whole spec and the version that it is based on, so that concurrent updates are detected.
func (s *server) nodeUpdate(w http.ResponseWriter, c *call) error {
	var spec swarm.NodeSpec
	if err := c.body(w, &spec); err != nil {
		return err
	}

	version, err := strconv.ParseUint(c.text("version"), 10, 64)
	if err != nil {
		return apierror.Invalid("invalid node version %s: %v", quoted(c.text("version")), errors.Unwrap(err))
	}

	if spec.Role != swarm.NodeRoleManager && spec.Role != swarm.NodeRoleWorker {
		return apierror.Invalid("invalid Role: %s", quoted(string(spec.Role)))
	}
	if spec.Availability == "" {
		return apierror.Invalid("invalid Availability: \"\"")
	}
	if err := checkAvailability(spec.Availability); err != nil {
		return err
	}

	return swarmError(c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.NodeUpdate(ctx, c.name, version, spec) }))
}

// errNoManager returns docker's error for a swarm request to a host outside a swarm.
func errNoManager() error {
	return errdefs.ErrUnavailable.WithMessage("This node is not a swarm manager. Use \"docker swarm init\" or " +
		"\"docker swarm join\" to connect this node to swarm and try again.")
}

// checkAvailability accepts docker's availability values and the empty string.
func checkAvailability(a swarm.NodeAvailability) error {
	switch a {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return nil
	}
	return apierror.Invalid("invalid Availability: %s", quoted(string(a)))
}

// hostOf strips the optional port, because the cluster port is fixed.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// remoteOf strips docker's default port 2377, which minictl does not use. It keeps any other port.
func remoteOf(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && port == "2377" {
		return host
	}
	return addr
}
