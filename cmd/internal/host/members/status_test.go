package members

import (
	"testing"

	"github.com/minictl/minictl/cluster"
)

func TestStatusMarksAnotherProtocol(t *testing.T) {
	n := nodeStatus(cluster.Member{State: cluster.DaemonDown, OtherProtocol: true}, cluster.NodeSpec{}, nil)
	if !n.OtherProtocol || n.Status != "Down" {
		t.Errorf("%+v", n)
	}
}
