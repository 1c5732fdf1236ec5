package transfer

import (
	"context"
	"io"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/advice"
)

// Peers is the rpc.Sender of transfers. Their errors reach the user from any host, so it adds that host to the commands in them.
type Peers struct {
	Sender  rpc.Sender
	Cluster Cluster
}

// Send implements rpc.Sender.
func (p Peers) Send(ctx context.Context, to cluster.NodeID, req rpc.Request) (io.ReadCloser, error) {
	stream, err := p.Sender.Send(ctx, to, req)
	if err != nil {
		return nil, p.explain(to, err)
	}
	return peerStream{ReadCloser: stream, peers: p, from: to}, nil
}

func (p Peers) explain(from cluster.NodeID, err error) error {
	for _, member := range p.Cluster.Members() {
		if member.ID == from {
			return advice.ErrorOnHost(member.Name, err)
		}
	}
	return err
}

type peerStream struct {
	io.ReadCloser
	peers Peers
	from  cluster.NodeID
}

// Read implements io.Reader.
func (s peerStream) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	if err != nil {
		err = s.peers.explain(s.from, err)
	}
	return n, err
}
