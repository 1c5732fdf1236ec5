package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"reflect"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// swarmRoutes let docker swarm init, join, leave and docker node ls work.
func (s *server) swarmRoutes() []route {
	return []route{
		{"POST", "/swarm/init", s.swarmInit},
		{"POST", "/swarm/join", s.swarmJoin},
		{"POST", "/swarm/leave", s.swarmLeave},
		{"POST", "/swarm/update", s.inSwarm(s.swarmUpdate)},
		{"GET", "/swarm", s.inSwarm(s.swarmInspect)},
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

// swarmInit is clusterInit with docker's request.
func (s *server) swarmInit(w http.ResponseWriter, c *call) error {
	var req swarm.InitRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	switch {
	case req.AutoLockManagers:
		return errAutolock()
	case req.DataPathPort > math.MaxUint16:
		return apierror.Invalid("invalid data path port %d: must be below 65536", req.DataPathPort)
	}

	if err := checkAvailability(req.Availability); err != nil {
		return err
	}

	if req.ForceNewCluster {
		return s.swarmRecover(w, c, req)
	}
	if s.isMember(c) {
		return errInSwarm()
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Cluster.ClusterInit(ctx, api.ClusterInitRequest{
		AdvertiseAddr: controlAddr(req.AdvertiseAddr), ListenAddr: controlAddr(req.ListenAddr),
		DataPathAddr: hostOf(req.DataPathAddr), DataPathPort: uint16(req.DataPathPort),
		AddrPools: req.DefaultAddrPool, AddrPoolBits: int(req.SubnetSize), Settings: req.Spec,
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
	if err == nil && node.Spec.Availability != a {
		node.Spec.Availability = a
		err = s.Cluster.NodeUpdate(ctx, "self", node.Version.Index, node.Spec)
	}
	if err != nil {
		return fmt.Errorf("this host is a member now, but takes services' tasks: docker node update --availability %s self: %w", a, err)
	}
	return nil
}

// swarmRecover serves docker swarm init --force-new-cluster, a recovery without confirmation.
func (s *server) swarmRecover(w http.ResponseWriter, c *call, req swarm.InitRequest) error {
	if err := s.checkManager(c.Context()); err != nil {
		return err
	}

	if len(req.DefaultAddrPool) > 0 || req.DataPathPort != 0 || !reflect.ValueOf(req.Spec).IsZero() ||
		req.AdvertiseAddr != "" || req.DataPathAddr != "" {
		// Not refused: docker's manual gives --advertise-addr with this command, and it is typed in an outage.
		const text = "--force-new-cluster keeps this host's addresses and the cluster's pools and settings; those given are ignored"
		w.Header().Add(api.WarningHeader, text)
		s.Log.Warn(text)
	}

	ctx, cancel := c.detached()
	defer cancel()

	res, err := s.Cluster.ClusterRecover(ctx, false)
	if err == nil {
		err = s.setAvailability(ctx, req.Availability)
	}
	if err != nil {
		return swarmError(err)
	}
	return writeJSON(w, http.StatusOK, res.NodeID)
}

// swarmJoin is clusterJoin with docker's request.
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
	if s.isMember(c) {
		return errInSwarm()
	}

	ctx, cancel := c.detached()
	defer cancel()

	if err := s.joinAny(ctx, req); err != nil {
		return swarmError(err)
	}

	w.WriteHeader(http.StatusOK)
	return nil
}

// joinAny tries the members in turn, moving on only if one is unavailable.
func (s *server) joinAny(ctx context.Context, req swarm.JoinRequest) (err error) {
	for _, remote := range req.RemoteAddrs {
		_, err = s.Cluster.ClusterJoin(ctx, api.ClusterJoinRequest{
			Token: req.JoinToken, Remote: controlAddr(remote), Availability: req.Availability,
			AdvertiseAddr: controlAddr(req.AdvertiseAddr), ListenAddr: controlAddr(req.ListenAddr), DataPathAddr: hostOf(req.DataPathAddr),
		})
		if err == nil || !errdefs.IsUnavailable(err) {
			break
		}
	}
	return err
}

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

// swarmUpdate replaces the cluster's settings, and rotates the tokens if asked to.
func (s *server) swarmUpdate(w http.ResponseWriter, c *call) error {
	var spec swarm.Spec
	if err := c.body(w, &spec); err != nil {
		return err
	}

	version, err := strconv.ParseUint(cmp.Or(c.text("version"), "0"), 10, 64)
	switch {
	case err != nil:
		return apierror.Invalid("invalid swarm version %s: %v", input.Quote(c.text("version")), errors.Unwrap(err))
	case c.flag("rotateManagerUnlockKey"):
		return errAutolock()
	}

	return swarmError(c.do(w, http.StatusOK, func(ctx context.Context) error {
		err := s.Cluster.SwarmUpdate(ctx, version, spec)
		if err == nil && c.flag("rotateWorkerToken") {
			_, err = s.Cluster.ClusterToken(ctx, swarm.NodeRoleWorker, true)
		}
		if err == nil && c.flag("rotateManagerToken") {
			_, err = s.Cluster.ClusterToken(ctx, swarm.NodeRoleManager, true)
		}
		return err
	}))
}

// swarmInspect is where docker swarm init and join-token read the tokens.
func (s *server) swarmInspect(w http.ResponseWriter, c *call) error {
	info, err := s.System.Info(c.Context())
	if err != nil {
		return err
	}

	tokens, err := s.Cluster.JoinTokens(c.Context())
	if err != nil {
		return swarmError(err)
	}

	out := swarm.Swarm{JoinTokens: tokens}
	if info.Swarm.Cluster != nil {
		out.ClusterInfo = *info.Swarm.Cluster
	}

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
		return apierror.Invalid("invalid node version %s: %v", input.Quote(c.text("version")), errors.Unwrap(err))
	}

	if spec.Role != swarm.NodeRoleManager && spec.Role != swarm.NodeRoleWorker {
		return apierror.Invalid("invalid Role: %s", input.Quote(string(spec.Role)))
	}
	if spec.Availability == "" {
		return apierror.Invalid("invalid Availability: \"\"")
	}
	if err := checkAvailability(spec.Availability); err != nil {
		return err
	}

	return swarmError(c.do(w, http.StatusOK, func(ctx context.Context) error { return s.Cluster.NodeUpdate(ctx, c.name, version, spec) }))
}

func (s *server) isMember(c *call) bool {
	return s.System.SwarmState(c.Context()) != string(swarm.LocalNodeStateInactive)
}

// errInSwarm returns docker's error for init or join on a member. Scripts look for its text.
func errInSwarm() error {
	return errdefs.ErrUnavailable.WithMessage("This node is already part of a swarm. " +
		"Use \"docker swarm leave\" to leave this swarm and join another one.")
}

func errAutolock() error {
	return apierror.Unsupported("--autolock is not supported; keep the daemon's data directory on an encrypted disk instead")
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
	return apierror.Invalid("invalid Availability: %s", input.Quote(string(a)))
}

// hostOf strips the optional port, which docker ignores in a data path address.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// controlAddr strips docker's default port 2377, which minictl does not use. It keeps any other port.
func controlAddr(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && port == "2377" {
		return host
	}
	return addr
}
