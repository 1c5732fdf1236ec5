package summary

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/feature/takeover"
)

// hostsOf reads a cluster out of words: upper case votes, a trailing - is down, a trailing ? lacks its daemon, a + before it only votes.
func hostsOf(words string) []cluster.Member {
	var out []cluster.Member
	for i, w := range strings.Fields(words) {
		name, witness := strings.CutPrefix(strings.TrimRight(w, "-?"), "+")
		out = append(out, cluster.Member{
			Node: cluster.Node{
				ID: cluster.NodeID(strings.ToLower(name)), Name: strings.ToLower(name), Witness: witness,
				Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), cluster.ControlPort),
			},
			Voter: name == strings.ToUpper(name), State: cluster.Up,
		})
		if state, ok := map[byte]cluster.State{'-': cluster.Down, '?': cluster.DaemonDown}[w[len(w)-1]]; ok {
			out[i].State = state
		}
	}
	return out
}

// TestSummary says in words who votes, what a death means, who lags, and what to type.
func TestSummary(t *testing.T) {
	now := time.Now()
	const away = "nothing is deployed, replaced or scheduled"
	for _, c := range []struct {
		hosts, self string
		st          cluster.Status
		lags        map[cluster.NodeID]uint64
		want        []string
		not         string
	}{
		{"A", "a", cluster.Status{HasLeader: true}, nil, []string{"One host, a. minictl node add"}, "Without"},
		{"A b", "a", cluster.Status{HasLeader: true}, map[cluster.NodeID]uint64{"a": 0, "b": 0},
			[]string{"2 hosts; the quorum needs the manager a", "Without a, " + away, "minictl cluster recover is run on another.", "All hosts are up to date."}, "Down"},
		{"A b", "b", cluster.Status{HasLeader: true}, map[cluster.NodeID]uint64{"a": 0, "b": 12},
			[]string{"Without a, " + away, "minictl cluster recover is run here", "b is 12 entries behind."}, "All hosts"},
		{"A b", "a", cluster.Status{HasLeader: true}, map[cluster.NodeID]uint64{"a": 0, "b": 1}, []string{"b is 1 entry behind."}, "All hosts"},
		{"A b c", "a", cluster.Status{HasLeader: true}, map[cluster.NodeID]uint64{"a": 0, "b": 0}, nil, "All hosts"}, // c did not say
		{"A b c-", "a", cluster.Status{HasLeader: true}, map[cluster.NodeID]uint64{"a": 0, "b": 0}, nil, "All hosts"},
		{"A b", "b", cluster.Status{Since: now}, map[cluster.NodeID]uint64{"a": 0, "b": 0}, nil, "All hosts"},
		{"A b-", "a", cluster.Status{HasLeader: true}, nil,
			[]string{"2 hosts; the quorum needs the manager a", "Without a", "Down: b. Its containers' names are hidden until it returns.", "No other host can be heard."}, "no leader"},
		{"A b- c? d-", "a", cluster.Status{HasLeader: true}, nil,
			[]string{"Down: b, d. Their containers' names are hidden until they return.", "Down: c. Its containers' names stay while the host answers, and are hidden then until it returns."}, ""},
		{"A- b", "b", cluster.Status{LastLeader: "a", Since: now.Add(-12 * time.Second)}, nil,
			[]string{"There is no leader: a (10.0.0.1), which votes in this cluster, has not been heard for 12s.",
				"addresses in reserve: ov_net1 (8)", "If it is gone for good: minictl cluster recover, here.", "Down: a."}, "Without"},
		{"A b", "b", cluster.Status{Since: now}, nil, // gossip has not noticed yet
			[]string{"There is no leader at the moment: a (10.0.0.1), which votes in this cluster, has not been heard for 1s.\nWhether it is down"}, "recover"},
		{"A b", "b", cluster.Status{LastLeader: "a", Since: now.Add(-time.Minute)}, nil,
			[]string{"This host has no leader: a (10.0.0.1), which led, has not been heard for 1m0s, and a is up: if it stays so, look at the link between this host and a."}, "recover"},
		{"A B C d", "b", cluster.Status{LastLeader: "a", Since: now.Add(-time.Second)}, nil,
			[]string{"There is no leader at the moment: a (10.0.0.1), which led, has not been heard for 1s.\nIf it stays silent, those that are up choose another"}, "recover"},
		{"A- B C d", "d", cluster.Status{LastLeader: "a", Since: now.Add(-5 * time.Second)}, nil,
			[]string{"There is no leader at the moment: a (10.0.0.1), which led, has not been heard for 5s.\nIf it stays silent, those that are up choose another"}, "recover"},
		{"A- B C", "b", cluster.Status{Since: now.Add(-3 * time.Second)}, nil,
			[]string{"There is no leader at the moment: no leader has been heard for 3s.\nThose that are up elect one"}, "recover"},
		{"A B C", "a", cluster.Status{LastLeader: "a", Since: now}, nil, []string{"no leader has been heard for 1s"}, "recover"},
		{"A B C d", "c", cluster.Status{LastLeader: "a", Since: now.Add(-40 * time.Second)}, nil,
			[]string{"This host has no leader: a (10.0.0.1), which led, has not been heard for 40s, and a, b are up: if it stays so, look at the link between this host and a.",
				"addresses in reserve"}, "recover"},
		{"A- B C d", "d", cluster.Status{LastLeader: "a", Since: now.Add(-40 * time.Second)}, nil, []string{"b, c are up: if it stays so, look at the link between this host and b, c."}, "recover"},
		{"A B C", "b", cluster.Status{HasLeader: true}, nil,
			[]string{"the quorum needs 2 of a, b, c.", "If 2 of them fail"}, ""},
		{"a b", "a", cluster.Status{Since: now}, nil, []string{"the quorum is not known here yet", "This host has no leader yet."}, "recover"},
		{"A b", "a", cluster.Status{HasLeader: true}, nil, []string{"minictl witness, on any third machine, lets either host die"}, ""},
		{"A B +W", "b", cluster.Status{HasLeader: true}, nil,
			[]string{"2 hosts and the witness w; the quorum needs 2 of a, b, w.", "If 2 of them fail"}, "third machine"},
		{"A B C D E", "b", cluster.Status{HasLeader: true}, nil, []string{"If 3 of them fail"}, "Only"},
		{"A B c", "a", cluster.Status{HasLeader: true}, nil, []string{"If either of them fails, " + away, "until it is back"}, "Only 2"},
		{"A B c", "a", cluster.Status{HasLeader: true}, nil, nil, "Any"},
		{"A- B C-", "b", cluster.Status{HasLeader: true}, nil, []string{"Of these, only b is heard here until now."}, "If another fails"},
		{"A B +W-", "b", cluster.Status{HasLeader: true}, nil, []string{"The witness w is down.", "If another fails"}, "Down:"},
		{"A- B +W", "b", cluster.Status{HasLeader: true}, nil, []string{"Down: a."}, "The witness w is down"},
		{"A +w", "a", cluster.Status{HasLeader: true}, nil, []string{"1 host and the witness w; the quorum needs the manager a"}, "third machine"},
		{"A +w", "w", cluster.Status{HasLeader: true}, nil, []string{"1 host and the witness w; the quorum needs the manager a"}, "Without"},
		{"A B- C d", "d", cluster.Status{HasLeader: true}, nil, []string{"Only 2 of them are up. If another fails"}, "of them fail"},
		{"A B- C", "a", cluster.Status{HasLeader: true}, nil, []string{"If another fails"}, "If 2 of them fail"},
		{"A B C d", "d", cluster.Status{HasLeader: true}, nil, []string{"If 2 of them fail, " + away}, "voter"},
		{"A- B- C", "c", cluster.Status{Since: now.Add(-time.Minute)}, nil,
			[]string{"a (10.0.0.1), b (10.0.0.2), which vote in this cluster, have not been heard for 1m0s", "When they are back", "If they are gone for good"}, ""},
		{"a- B", "b", cluster.Status{HasLeader: true, Missing: []cluster.NodeID{"a"}}, nil,
			[]string{"Not back yet: a. Until it is, or minictl node rm removes it, its addresses stay its own"}, "takeover"},
		{"a- B c-", "b", cluster.Status{HasLeader: true, Missing: []cluster.NodeID{"c", "a"}}, nil,
			[]string{"Not back yet: a, c. Until they are, or minictl node rm removes them, their addresses stay theirs"}, "--force"},
		{"a- B", "b", cluster.Status{HasLeader: true, OtherEpochs: []cluster.OtherEpoch{{ID: "a", Epoch: "2.x", How: fence.Split}}}, nil,
			[]string{"This cluster has gone on apart: here, and on a (epoch 2.x).", "minictl cluster rejoin"}, "No other host can be heard"},
		{"a- B", "b", cluster.Status{HasLeader: true, OtherEpochs: []cluster.OtherEpoch{{ID: "a", Epoch: "1.x", How: fence.Behind}}}, nil,
			[]string{"This cluster has gone on without a, which is up: it rejoins automatically."}, "apart"},
		{"A- b", "b", cluster.Status{Since: now.Add(-time.Minute), OtherEpochs: []cluster.OtherEpoch{{ID: "a", Epoch: "2.x", How: fence.Ahead}}}, nil,
			[]string{"This host has no leader yet.", "This cluster has gone on without this host, on a: this host rejoins automatically."}, "recover"},
	} {
		v := View{Clustered: true, Members: hostsOf(c.hosts), Status: c.st, Lags: c.lags, Reserves: "ov_net1 (8)", Now: now}
		for _, m := range v.Members {
			if m.Name == c.self {
				v.Self = m.Node
			}
		}

		got := strings.Join(v.Summary(), "\n")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s on %s: %q is not in\n%s", c.hosts, c.self, want, got)
			}
		}
		if c.not != "" && strings.Contains(got, c.not) {
			t.Errorf("%s on %s: %q is in\n%s", c.hosts, c.self, c.not, got)
		}
	}

	alone := View{Self: cluster.Node{Name: "a"}}
	if got := strings.Join(alone.Summary(), "\n"); !strings.Contains(got, "minictl cluster init opens it") {
		t.Error(got)
	}

	alone.Self.Witness = true
	if got := strings.Join(alone.Summary(), "\n"); got != "a is a witness of no cluster: minictl cluster token, on a host of one, prints what to type here." {
		t.Error(got)
	}
}

// TestRecovery tell what a takeover means before there is one.
func TestRecovery(t *testing.T) {
	now := time.Now()
	m := hostsOf("c- b A- d E")
	for _, c := range []struct {
		r       cluster.RecoveryPlan
		members []cluster.Member
		want    []string
	}{
		{cluster.RecoveryPlan{Recovery: takeover.Recovery{Missing: m[2:3], Others: m[:1], Lag: 3}}, m, []string{
			"Not heard for 5s: a (10.0.0.3), which votes in this cluster.", "Up, and heard here: d (10.0.0.4), e (10.0.0.5). They follow by themselves",
			"From now on b is the only voting manager", "not reached it are lost", "The last 3 entries", "Until minictl node rm, the addresses and reserves of a, c stay theirs.",
		}},
		{cluster.RecoveryPlan{Recovery: takeover.Recovery{Missing: m[2:3], Lag: 1}}, m[1:3], []string{
			"No other host is heard here.", "The last entry that it has heard of may not have been committed; it will count.", "the addresses and reserves of a stay its own.",
		}},
	} {
		got := strings.Join(Recovery(m[1].Node, c.r, c.members, now.Add(-5*time.Second), now), "\n")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%q is not in\n%s", want, got)
			}
		}
	}
}

func TestStatusSaysWhatKeepsAHostOut(t *testing.T) {
	v := View{Clustered: true, Self: cluster.Node{ID: "a", Name: "a"}, Members: hostsOf("A B- C-"), Now: time.Now(),
		Status:  cluster.Status{Missing: []cluster.NodeID{"b"}},
		Refused: "this host is not a member of this cluster, or no longer: run `minictl cluster leave --force` here and join it again", Stopped: errors.New("apply entry 7: upgrade minictl on this host")}
	got := strings.Join(v.Summary(), "\n")
	for _, want := range []string{"The others do not let this host take part: this host is not a member of this cluster, or no longer: run `minictl cluster leave --force` here and join it again.", "no longer replicates the cluster's state: apply entry 7"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	for _, not := range []string{"no leader", "recover", "No other host", "cluster find", "Not back", "Down:"} {
		if strings.Contains(got, not) {
			t.Errorf("%q in:\n%s", not, got)
		}
	}
}

// TestExplain names who is missing and what to type, and keeps other errors as they are.
func TestExplain(t *testing.T) {
	v := View{Members: hostsOf("A- b"), Self: cluster.Node{ID: "b"}, Now: time.Now()}
	v.Status.Since = v.Now
	err := v.Explain("create network n", errdefs.ErrUnavailable)
	if want := `create network n: a (10.0.0.1), which votes in this cluster, has not been heard for 1s; bring it back, or, if it is gone for good, run "minictl cluster recover" here`; !errdefs.IsUnavailable(err) || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}

	for hosts, want := range map[string]string{
		"A b":    "create network n: a (10.0.0.1), which votes in this cluster, has not been heard for 1s; try again in a few seconds",
		"A- B C": "create network n: no leader has been heard for 1s; those that are up elect one: try again in a few seconds",
	} {
		v.Members = hostsOf(hosts)
		if err := v.Explain("create network n", errdefs.ErrUnavailable); !errdefs.IsUnavailable(err) || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}

	v.Refused = "this host is not a member of this cluster: run `minictl cluster leave --force` here and join it again"
	want := "create network n: the others do not let this host take part: this host is not a member of this cluster: run `minictl cluster leave --force` here and join it again"
	if err := v.Explain("create network n", errdefs.ErrUnavailable); !errdefs.IsUnavailable(err) || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}

	if err := v.Explain("create network n", errdefs.ErrConflict); !errdefs.IsConflict(err) {
		t.Error(err)
	}
}
