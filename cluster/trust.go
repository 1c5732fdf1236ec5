package cluster

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
)

// Token returns a join token and its expiry. If rotate is set or no valid token exists, it creates one that lasts 24
// hours and revokes all others.
func (c *Cluster) Token(ctx context.Context, rotate bool) (string, time.Time, error) {
	if err := c.errExternal("token"); err != nil {
		return "", time.Time{}, err
	}
	return c.trust.Token(ctx, rotate)
}

// Authority returns the signing CA's certificate from the local replica, or nil in a cluster of one.
func (c *Cluster) Authority(ctx context.Context) (*x509.Certificate, error) {
	if !c.Clustered() {
		return nil, nil
	}
	cert, _, err := c.trust.Certificates(ctx)
	return cert, err
}

// RotateAuthority starts replacing the cluster's CA and revokes all join tokens. Once the rotation is done, the old
// key, which a removed host may have, is worthless.
func (c *Cluster) RotateAuthority(ctx context.Context) error {
	if !c.Clustered() {
		return fmt.Errorf("rotate authority: this host is a cluster of its own: %w", errdefs.ErrFailedPrecondition)
	}
	return c.trust.RotateAuthority(ctx)
}

// Rotation reports whether the CA or the gossip key is being rotated, and names the live members that block the next
// step.
func (c *Cluster) Rotation(ctx context.Context) (rotating bool, waiting []string, err error) {
	return c.trust.Rotation(ctx)
}

// FinishRotation completes all rotations without waiting for members.
func (c *Cluster) FinishRotation(ctx context.Context) error { return c.trust.FinishRotation(ctx) }

// keepRotating advances rotations while this host leads.
func (c *Cluster) keepRotating(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if c.session() != nil && leads(c.replica()) {
			c.trust.Advance(ctx)
		}
		return false
	})
}
