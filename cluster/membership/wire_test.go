package membership

import (
	"encoding/json"
	"testing"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/readmit"
)

func FuzzAdmitReply(f *testing.F) {
	b, _ := json.Marshal(AdmitReply{Cluster: "c", Epoch: "1.a", GossipKeys: [][]byte{{1}}, Responder: "m"})
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		var r AdmitReply
		if json.Unmarshal(b, &r) != nil || r.Check() != nil {
			return
		}
		for _, n := range r.Nodes {
			if n.Check() != nil {
				t.Fatalf("%q: %+v", b, n)
			}
		}
	})
}

func FuzzAdmitRequest(f *testing.F) {
	f.Add([]byte(`{"secret":"x","request":"AA==","node":{"name":"a"}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var r admitRequest
		if json.Unmarshal(b, &r) == nil {
			_ = r.Node.Check()
		}
	})
}

func FuzzRejoinRequest(f *testing.F) {
	b, _ := json.Marshal(readmit.Request{Fence: fence.Fence{Cluster: "c", Epoch: "1.a", Past: []string{"0.x"}}})
	f.Add(b)
	own := statedir.State{Cluster: "c", Epoch: "2.b", Past: []string{"1.a"}}.Fence()
	f.Fuzz(func(t *testing.T, b []byte) {
		var r readmit.Request
		if json.Unmarshal(b, &r) != nil {
			return
		}
		if how := own.Compare(r.Fence); how == fence.Same && r.Fence.Epoch != own.Epoch || how == fence.Behind && r.Fence.Epoch != "1.a" {
			t.Fatalf("%q: %d", b, how)
		}
		if past := statedir.AddEpochs(own.Past, r.Fence.Past...); len(past) > statedir.MaxPast {
			t.Fatalf("%q: %d epochs", b, len(past))
		}
	})
}
