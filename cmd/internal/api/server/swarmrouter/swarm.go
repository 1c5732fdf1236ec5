package swarmrouter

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
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// swarmInit creates a cluster, or recovers one with --force-new-cluster.
func (rt *Router) swarmInit(w http.ResponseWriter, r *router.Request) error {
	var req swarm.InitRequest
	if err := r.DecodeJSON(w, &req); err != nil {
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
		return rt.swarmRecover(w, r, req)
	}
	if rt.Membership.IsMember(r.Context()) {
		return errInSwarm()
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	response, err := rt.Backend.ClusterInit(ctx, api.ClusterInitRequest{
		AdvertiseAddr: stripSwarmPort(req.AdvertiseAddr),
		ListenAddr:    stripSwarmPort(req.ListenAddr),
		DataPathAddr:  stripPort(req.DataPathAddr),
		DataPathPort:  uint16(req.DataPathPort),
		AddrPools:     req.DefaultAddrPool,
		AddrPoolBits:  int(req.SubnetSize),
		Settings:      req.Spec,
	})
	if err == nil {
		err = rt.setAvailability(ctx, req.Availability)
	}
	if err != nil {
		return swarmError(err)
	}
	return router.WriteJSON(w, http.StatusOK, response.NodeID)
}

// setAvailability sets the availability of this host after it has become a member.
func (rt *Router) setAvailability(ctx context.Context, availability swarm.NodeAvailability) error {
	if availability == "" || availability == swarm.NodeAvailabilityActive {
		return nil
	}
	node, err := rt.Backend.NodeInspect(ctx, "self")
	if err == nil && node.Spec.Availability != availability {
		node.Spec.Availability = availability
		err = rt.Backend.NodeUpdate(ctx, "self", node.Version.Index, node.Spec)
	}
	if err != nil {
		return fmt.Errorf("this host is a member now, but takes services' tasks: docker node update --availability %s self: %w",
			availability, err)
	}
	return nil
}

// swarmRecover serves docker swarm init --force-new-cluster, a recovery without confirmation.
func (rt *Router) swarmRecover(w http.ResponseWriter, r *router.Request, req swarm.InitRequest) error {
	if err := rt.Membership.CheckManager(r.Context()); err != nil {
		return err
	}

	hasAddresses := req.AdvertiseAddr != "" || req.DataPathAddr != ""
	hasSettings := len(req.DefaultAddrPool) > 0 || req.DataPathPort != 0 || !reflect.ValueOf(req.Spec).IsZero()
	if hasAddresses || hasSettings {
		// Not refused: docker's manual gives --advertise-addr with this command, and it is typed in an outage.
		const text = "--force-new-cluster keeps this host's addresses and the cluster's pools and settings; those given are ignored"
		w.Header().Add(api.WarningHeader, text)
		rt.Log.Warn(text)
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	response, err := rt.Backend.ClusterRecover(ctx, false)
	if err == nil {
		err = rt.setAvailability(ctx, req.Availability)
	}
	if err != nil {
		return swarmError(err)
	}
	return router.WriteJSON(w, http.StatusOK, response.NodeID)
}

// swarmJoin brings this host into a cluster.
func (rt *Router) swarmJoin(w http.ResponseWriter, r *router.Request) error {
	var req swarm.JoinRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}

	if err := checkAvailability(req.Availability); err != nil {
		return err
	}
	if len(req.RemoteAddrs) == 0 {
		return apierror.Invalid("at least 1 RemoteAddr is required to join")
	}
	if rt.Membership.IsMember(r.Context()) {
		return errInSwarm()
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	if err := rt.joinAny(ctx, req); err != nil {
		return swarmError(err)
	}

	w.WriteHeader(http.StatusOK)
	return nil
}

// joinAny tries the members in turn, moving on only if one is unavailable.
func (rt *Router) joinAny(ctx context.Context, req swarm.JoinRequest) (err error) {
	for _, remote := range req.RemoteAddrs {
		_, err = rt.Backend.ClusterJoin(ctx, api.ClusterJoinRequest{
			Token:         req.JoinToken,
			Remote:        stripSwarmPort(remote),
			Availability:  req.Availability,
			AdvertiseAddr: stripSwarmPort(req.AdvertiseAddr),
			ListenAddr:    stripSwarmPort(req.ListenAddr),
			DataPathAddr:  stripPort(req.DataPathAddr),
		})
		if err == nil || !errdefs.IsUnavailable(err) {
			break
		}
	}
	return err
}

// swarmLeave follows docker, whose last manager needs force even if the swarm is empty.
func (rt *Router) swarmLeave(w http.ResponseWriter, r *router.Request) error {
	force := r.BoolParam("force")
	if !force && rt.isLastHost(r.Context()) {
		return errdefs.ErrUnavailable.WithMessage("this host is the last one of its cluster, " +
			"and leaving erases all services, secrets, configs and overlay networks: use --force to do that")
	}
	err := r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Backend.ClusterLeave(ctx, force)
	})
	return swarmError(err)
}

// isLastHost reports whether this host has the only copy of a cluster's state.
func (rt *Router) isLastHost(ctx context.Context) bool {
	status, err := rt.Backend.ClusterStatus(ctx)
	if err != nil {
		return false
	}
	hasExternalStore := status.Store != ""
	return status.State == "cluster" && !hasExternalStore && len(status.Nodes) == 1
}

// swarmUpdate replaces the cluster's settings, and rotates the tokens if asked to.
func (rt *Router) swarmUpdate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.Spec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}

	version, err := strconv.ParseUint(cmp.Or(r.Query.Get("version"), "0"), 10, 64)
	switch {
	case err != nil:
		return apierror.Invalid("invalid swarm version %s: %v", input.Quote(r.Query.Get("version")), errors.Unwrap(err))
	case r.BoolParam("rotateManagerUnlockKey"):
		return errAutolock()
	}

	err = r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		err := rt.Backend.SwarmUpdate(ctx, version, spec)
		if err == nil && r.BoolParam("rotateWorkerToken") {
			_, err = rt.Backend.ClusterToken(ctx, swarm.NodeRoleWorker, true)
		}
		if err == nil && r.BoolParam("rotateManagerToken") {
			_, err = rt.Backend.ClusterToken(ctx, swarm.NodeRoleManager, true)
		}
		return err
	})
	return swarmError(err)
}

// swarmInspect is where docker swarm init and join-token read the tokens.
func (rt *Router) swarmInspect(w http.ResponseWriter, r *router.Request) error {
	info, err := rt.System.Info(r.Context(), nil)
	if err != nil {
		return err
	}

	tokens, err := rt.Backend.JoinTokens(r.Context())
	if err != nil {
		return swarmError(err)
	}

	out := swarm.Swarm{JoinTokens: tokens}
	if info.Swarm.Cluster != nil {
		out.ClusterInfo = *info.Swarm.Cluster
	}

	rotation, err := rt.Backend.ClusterRotation(r.Context())
	if err != nil {
		return swarmError(err)
	}

	out.RootRotationInProgress = rotation.UnderWay
	return router.WriteJSON(w, http.StatusOK, out)
}

// errInSwarm returns docker's error for init or join on a member. Scripts look for its text.
func errInSwarm() error {
	return errdefs.ErrUnavailable.WithMessage("This node is already part of a swarm. " +
		"Use \"docker swarm leave\" to leave this swarm and join another one.")
}

func errAutolock() error {
	return apierror.Unsupported("--autolock is not supported; keep the daemon's data directory on an encrypted disk instead")
}

// stripPort strips the optional port, which docker ignores in a data path address.
func stripPort(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// stripSwarmPort strips docker's default port 2377, which minictl does not use. It keeps any other port.
func stripSwarmPort(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && port == "2377" {
		return host
	}
	return addr
}
