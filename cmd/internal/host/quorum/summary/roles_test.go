package summary

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/fence"
)

// viewOf returns what self sees of hosts. Their names begin with v for a voter, m for another manager and w for a worker.
// A ! follows those that are down.
func viewOf(self, hosts string, led bool) View {
	roles := map[byte]cluster.Role{'v': cluster.Manager, 'm': cluster.Manager, 'w': cluster.Worker}
	v := View{Clustered: true, Status: cluster.Status{HasLeader: led}}

	for word := range strings.FieldsSeq(hosts) {
		name, down := strings.CutSuffix(word, "!")
		n := cluster.Node{ID: cluster.NodeID(name), Name: name, Role: roles[name[0]], Addr: netip.MustParseAddrPort("192.0.2.1:7946")}
		if v.Members = append(v.Members, cluster.Member{Node: n, Voter: name[0] == 'v', State: map[bool]cluster.State{true: cluster.Up}[!down]}); name == self {
			v.Self = n
		}
	}
	return v
}

func TestSummaryWithWorkers(t *testing.T) {
	for _, c := range []struct {
		self, hosts string
		led         bool
		says, never string
	}{
		{"v", "v w", true, "2 hosts (1 worker); the quorum needs the manager v.", "witness"},
		{"v", "v w1 w2", true, "until it is back or a backup is restored. Workers take no commands for the cluster, so even minictl service ls would stop. No other host could take its place", "recover"},
		{"v", "v m w", true, "minictl cluster recover is run on m.", "on another"},
		{"m", "v m w", true, "minictl cluster recover is run here.", "worker but"},
		{"m", "v m w", true, "A third manager (minictl node promote), or minictl witness", "third machine"},
		{"w", "v m w", true, "minictl cluster recover is run on m.", "here"},

		{"w", "v! m w", false, "gone for good: minictl cluster recover, on m.", "here."},
		{"w", "v! m! w", false, "minictl cluster recover, on a manager that is left.", ", here."},
		{"w", "v! w", false, "minictl cluster restore, with a backup", "recover"},

		{"w", "v! w", false, "cannot find the new ones: run minictl cluster token on a manager", "leave"},
		{"w", "m! w", false, "then minictl cluster rejoin --token TOKEN ADDRESS on this host.", "leave"},
		{"m", "v! m w", false, "minictl cluster recover, here.", "leave"},
		{"w", "v w", true, "minictl node promote on a manager makes", "leave"},
		{"w", "v m w", true, "(minictl node promote on a manager)", "leave"},

		// With an external store, or after a restart while no manager answers.
		{"w", "m1 m2 w", true, "3 hosts (1 worker).", "voter"},
		{"w", "m! w", false, "m (192.0.2.1), which manages this cluster, has not been heard for 1s. Bring it back.", "recover"},
		{"w", "m1! m2 w", false, "see minictl cluster status on m2.", "recover"},
	} {
		v := viewOf(c.self, c.hosts, c.led)
		if got := strings.Join(append(v.Summary(), v.Roles(nil)...), " "); !strings.Contains(got, c.says) || strings.Contains(got, c.never) {
			t.Errorf("%s of %s: want %q and no %q in: %s", c.self, c.hosts, c.says, c.never, got)
		}
	}

	got := viewOf("v", "v w", true).Roles([]string{"w"})
	if len(got) != 1 || !strings.HasPrefix(got[0], "w had the key") || !strings.Contains(got[0], "minictl cluster ca rotate") {
		t.Errorf("after a demotion: %q", got)
	}
}

func TestHostInAnEarlierEpoch(t *testing.T) {
	refusal := errdefs.ErrFailedPrecondition.WithMessage("there is nothing to join again")

	for _, c := range []struct {
		self, hosts, behind string
		led                 bool
		says, never         string
	}{
		{"w", "v! m! w", "m", false, "go back to m: minictl cluster rejoin, here.", "automatically"},
		{"w", "v m! w", "m", true, "it rejoins automatically.", "minictl cluster rejoin"},
		{"w", "v! w w2!", "w2", false, "it rejoins automatically.", "minictl cluster rejoin"},
		{"v", "v m! w", "m", true, "they ignore this host: run minictl cluster token on a manager", "minictl cluster leave"},
		{"v", "v w!", "w", true, "it rejoins automatically.", "leave"},
	} {
		v := viewOf(c.self, c.hosts, c.led)
		v.Status.OtherEpochs = []cluster.OtherEpoch{{ID: cluster.NodeID(c.behind), How: fence.Behind}}

		got := strings.Join(v.Summary(), " ")
		if !strings.Contains(got, c.says) || strings.Contains(got, c.never) {
			t.Errorf("%s of %s: want %q and no %q in: %s", c.self, c.hosts, c.says, c.never, got)
		}

		err := v.ExplainRejoin(refusal)
		if !errdefs.IsFailedPrecondition(err) || strings.Contains(err.Error(), "cluster token") != strings.Contains(c.says, "cluster token") {
			t.Errorf("%s of %s: rejoin: %v", c.self, c.hosts, err)
		}
	}
}
