package members

import (
	"context"
	"encoding/pem"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ClusterRotateCA starts replacing the cluster's certificate authority. With finish, it ends the rotation without waiting for
// lagging hosts.
func (ms *Members) ClusterRotateCA(ctx context.Context, finish bool) error {
	do := ms.cfg.Trust.RotateAuthority
	if finish {
		do = ms.cfg.Trust.FinishRotation
	}
	err := do(ctx)
	if errdefs.IsUnavailable(err) {
		return ms.cfg.Quorum.Explain("rotate the cluster's authority", err)
	}
	return err
}

// ClusterRotation returns the progress of a rotation.
func (ms *Members) ClusterRotation(ctx context.Context) (r api.ClusterRotation, err error) {
	r.UnderWay, r.Waiting, err = ms.cfg.Trust.Rotation(ctx)
	return r, err
}

// tlsInfo returns the certificate authority in docker's form.
func (ms *Members) tlsInfo(ctx context.Context) swarm.TLSInfo {
	ca, err := ms.cfg.Trust.Authority(ctx)
	if ca == nil || err != nil {
		return swarm.TLSInfo{}
	}
	return swarm.TLSInfo{
		TrustRoot:         string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})),
		CertIssuerSubject: ca.RawSubject, CertIssuerPublicKey: ca.RawSubjectPublicKeyInfo,
	}
}
