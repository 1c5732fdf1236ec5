package members

import (
	"testing"

	"github.com/minictl/minictl/cluster"
)

func TestAnIDWinsOverAName(t *testing.T) {
	all := []cluster.Member{{Node: cluster.Node{ID: "id1", Name: "id2"}}, {Node: cluster.Node{ID: "id2", Name: "manager"}}}
	if m, err := pickMember(all, "id2"); err != nil || m.Name != "manager" {
		t.Errorf("got %s, %v", m.Name, err)
	}
}
