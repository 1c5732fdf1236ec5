package site

import (
	"context"
	"io"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// occupiedHosts have files in every directory.
type occupiedHosts struct{}

func (occupiedHosts) Send(ctx context.Context, _ cluster.NodeID, req rpc.Request) (io.ReadCloser, error) {
	handler := transfer.CallPrepare.Handle(func(_ context.Context, required transfer.Requirements) (result transfer.PrepareResult, _ error) {
		for _, dir := range required.Directories {
			result.Refusal = dir + " has files"
		}
		return result, nil
	})
	return handler.Serve(rpc.From(ctx, "a", &cluster.Node{ID: "a"}, netip.Addr{}), req.Body)
}

func TestPlanChecksTheDirectoryOfAProject(t *testing.T) {
	m := lostSite()
	directory := copyOn("a", "files")
	directory.Volumes[0].Name = "shop_uploads"
	directory.Volumes[0].BindSource = "/srv/shop/uploads"
	m.Copies = append(m.Copies, directory)

	site := Site{Peers: occupiedHosts{}}
	err := site.CheckHosts(t.Context(), mustPlan(t, m, hostsNamed("a", "b"), Choices{}))
	if err == nil || !strings.Contains(err.Error(), "/srv/shop/uploads has files") {
		t.Errorf("got the error %v", err)
	}
}
