package transfer_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

var errInUse = errors.New("first run minictl stop psql")

// refusingHost fails a request named "early" at once, and any other within its stream.
type refusingHost struct{ transfer.Cluster }

func (refusingHost) Members() []cluster.Member {
	return []cluster.Member{{Node: cluster.Node{ID: "2", Name: "host2"}}}
}

func (refusingHost) Send(_ context.Context, _ cluster.NodeID, req rpc.Request) (io.ReadCloser, error) {
	if req.Name == "early" {
		return nil, errInUse
	}
	return io.NopCloser(iotest.ErrReader(errInUse)), nil
}

func TestPeersNameTheHostInItsAdvice(t *testing.T) {
	peers := transfer.Peers{Sender: refusingHost{}, Cluster: refusingHost{}}
	for _, name := range []string{"early", "late"} {
		stream, err := peers.Send(t.Context(), "2", rpc.Request{Name: name})
		if err == nil {
			_, err = io.ReadAll(stream)
		}
		if !errors.Is(err, errInUse) || err.Error() != "first run minictl --node host2 stop psql" {
			t.Errorf("%s: %v", name, err)
		}
	}
}
