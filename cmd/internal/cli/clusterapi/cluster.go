package clusterapi

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
)

// Init makes this host the first of a cluster.
func (c *Client) Init(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error) {
	return call(ctx, c, endpoint.ClusterInit, noName, req)
}

// Join brings this host into a cluster.
func (c *Client) Join(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error) {
	return call(ctx, c, endpoint.ClusterJoin, noName, req)
}

// Leave takes this host out of its cluster.
func (c *Client) Leave(ctx context.Context, force bool) error {
	return callNoResult(ctx, c, endpoint.ClusterLeave, noName, force)
}

// Token returns a role's join token. With rotate it revokes the old token and returns a new one.
func (c *Client) Token(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error) {
	req := endpoint.TokenRequest{Role: role, Rotate: rotate}
	if rotate {
		return call(ctx, c, endpoint.ClusterRotateToken, noName, req)
	}

	// A token serves only for a change, and a daemon of another protocol may understand the role differently.
	token, err := call(ctx, c, endpoint.ClusterToken, noName, req)
	if err != nil {
		return token, err
	}
	return token, c.guardFor(ctx).Check(ctx, c.dialer.Dialer())
}

// SetRole promotes or demotes a node.
func (c *Client) SetRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error) {
	return call(ctx, c, endpoint.ClusterRole, noName, req)
}

// Advertise gives this member other addresses.
func (c *Client) Advertise(ctx context.Context, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error) {
	return call(ctx, c, endpoint.ClusterAdvertise, noName, req)
}

// Find tells the host where another member is now.
func (c *Client) Find(ctx context.Context, req api.ClusterFindRequest) (api.ClusterFindResponse, error) {
	return call(ctx, c, endpoint.ClusterFind, noName, req)
}

// RotateCA starts replacing the certificate authority. With finish it completes a rotation without waiting for hosts.
func (c *Client) RotateCA(ctx context.Context, finish bool) error {
	return callNoResult(ctx, c, endpoint.ClusterRotateCA, noName, finish)
}

// Rotation returns the progress of a CA rotation.
func (c *Client) Rotation(ctx context.Context) (api.ClusterRotation, error) {
	return call(ctx, c, endpoint.ClusterRotation, noName, api.None{})
}

// Update changes the cluster's encryption or MTU. The hosts follow in the background.
func (c *Client) Update(ctx context.Context, req api.ClusterUpdateRequest) error {
	return callNoResult(ctx, c, endpoint.ClusterUpdate, noName, req)
}

// UpdateProgress returns what the last Update waits for.
func (c *Client) UpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error) {
	return call(ctx, c, endpoint.ClusterUpdateProgress, noName, api.None{})
}

// Status returns this host's view of the cluster.
func (c *Client) Status(ctx context.Context) (api.ClusterStatus, error) {
	return call(ctx, c, endpoint.ClusterStatus, noName, api.None{})
}

// Containers lists the containers of all hosts.
func (c *Client) Containers(ctx context.Context) ([]api.ClusterContainer, error) {
	return call(ctx, c, endpoint.ClusterContainers, noName, api.None{})
}

// StackUsage returns what each stack takes of all hosts.
func (c *Client) StackUsage(ctx context.Context) ([]api.StackUsage, error) {
	return call(ctx, c, endpoint.ClusterUsage, noName, api.None{})
}

// FirewalledPorts returns the published ports that the hosts' own firewalls close.
func (c *Client) FirewalledPorts(ctx context.Context, check api.FirewallCheck) ([]api.FirewalledPort, error) {
	return call(ctx, c, endpoint.ClusterFirewall, noName, check)
}

// ClosedPortWarnings says how to open those of the services' ports that the hosts' firewalls close. It asks nothing without ports.
func (c *Client) ClosedPortWarnings(ctx context.Context, ports []api.HostPort) []string {
	if len(ports) == 0 {
		return nil
	}
	closed, _ := c.FirewalledPorts(ctx, api.FirewallCheck{OfServices: ports}) // the command has succeeded, and doctor reports them too
	return firewalled.Warnings(closed)
}

// Doctor runs the connectivity checks.
func (c *Client) Doctor(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	return call(ctx, c, endpoint.ClusterDoctor, noName, req)
}
