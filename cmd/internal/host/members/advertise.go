package members

import (
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
)

// ClusterAdvertise gives this member other addresses. Its containers keep running.
func (ms *Members) ClusterAdvertise(ctx context.Context, req api.ClusterAdvertiseRequest) (r api.ClusterAdvertiseResponse, err error) {
	if req.AdvertiseAddr == "" {
		return r, apierror.Invalid("no address to advertise given")
	}

	o, err := advertise.Flags{Advertise: req.AdvertiseAddr, Listen: req.ListenAddr, DataPath: req.DataPathAddr}.Options()
	if err != nil {
		return r, err
	}
	if err := ms.cfg.Membership.Advertise(ctx, o); err != nil {
		return r, fmt.Errorf("advertise %s: %w", o.Advertise, err)
	}

	self, members := ms.cfg.Cluster.Self(), ms.cfg.Cluster.Members()
	r = api.ClusterAdvertiseResponse{NodeName: self.Name, Addr: self.Addr.String(), Notice: advertise.Notice(self)}

	otherRelay := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Relays() && m.ID != self.ID })
	for _, m := range members {
		if m.DialOut && !otherRelay {
			r.DialOut = append(r.DialOut, m.Name)
		}
	}

	ms.cfg.Announcer.RepublishAll()
	return r, ms.cfg.DataPath.Apply(ctx)
}
