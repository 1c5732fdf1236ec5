package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestChooseMode(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*upgradeCase)
		without []string
		want    string
	}{
		"all":                {func(*upgradeCase) {}, nil, `^all at once$`},
		"one host":           {func(c *upgradeCase) { c.members = c.members[2:3] }, nil, `^prepare only$`},
		"a daemon is down":   {func(c *upgradeCase) { c.down(2) }, nil, `^all at once$`},
		"a voter left out":   {func(c *upgradeCase) { c.down(2) }, []string{"c"}, `^all at once$`},
		"a live host":        {func(*upgradeCase) {}, []string{"w"}, `^no: w is up, and would be cut off`},
		"no quorum":          {func(c *upgradeCase) { c.down(1); c.down(2) }, []string{"b", "c"}, `^no: only 1 of 3 voting managers`},
		"missed the switch":  {func(c *upgradeCase) { c.missed(2) }, nil, `^host by host$`},
		"an unknown host":    {func(*upgradeCase) {}, []string{"x"}, `^no: the cluster has no host named x`},
		"all hosts left out": {func(*upgradeCase) {}, []string{"a", "b", "c", "w"}, `^no: --without leaves no host`},
	} {
		t.Run(name, func(t *testing.T) {
			in := newUpgradeCase()
			offered := in.st.Protocol + 1
			c.change(in)

			mode, err := in.chooseMode(offered, c.without)
			got := []string{HostByHost: "host by host", AllAtOnce: "all at once", PrepareOnly: "prepare only"}[mode]
			if err != nil {
				got = "no: " + err.Error()
			}
			wantMatch(t, got, c.want)
		})
	}
}

// missed moves the cluster to the next protocol without one host, which is then the only one to upgrade.
func (c *upgradeCase) missed(i int) {
	c.st.Protocol++
	c.st.Nodes[i].Status, c.members[i].Node.Status = "Down", "Down"
	c.members = c.members[i : i+1]
}

func (c *upgradeCase) chooseMode(offered int, without []string) (Mode, error) {
	names, err := Select(c.st, nil, without)
	if err != nil {
		return 0, err
	}
	steps, err := Upgrade(c.st, slices.DeleteFunc(c.members, func(m Member) bool { return !slices.Contains(names, m.Node.Name) }), c.src)
	if err != nil {
		return 0, err
	}

	for i := range steps {
		steps[i].Trial = api.SwitchTrial{Protocol: offered, Needed: true}
	}
	return ChooseMode(c.st, steps, without)
}

func TestChangesAreListedOnce(t *testing.T) {
	step := func(name string, trial api.SwitchTrial) Step {
		return Step{Member: Member{Node: api.ClusterNodeStatus{Name: name}}, Trial: trial}
	}
	got := Changes([]Step{
		step("a", api.SwitchTrial{HostChanges: []string{"80 closes."}, ClusterChanges: []string{"Backups grow."}}),
		step("b", api.SwitchTrial{HostChanges: []string{"80 closes."}, ClusterChanges: []string{"Backups grow."}}),
	})
	if want := `["Backups grow." "On a, b: 80 closes."]`; fmt.Sprintf("%q", got) != want {
		t.Errorf("got %q", got)
	}
}

func TestChangesHaveTheSizesOfNewCopies(t *testing.T) {
	manager := Step{Member: Member{Node: api.ClusterNodeStatus{Name: "a"}}}
	manager.Trial.NewCopies = []api.HostData{{Host: "a", Source: "/srv/db"}, {Host: "b", Source: "rows"}}
	worker := Step{Member: Member{Node: api.ClusterNodeStatus{Name: "b"}}}
	worker.Trial.DataSizes = map[string]int64{"rows": 2e9, "/srv/db": 1}

	const want = "at least 2GB: /srv/db on a (size unknown), rows on b (2GB)."
	if got := Changes([]Step{manager, worker}); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("got %q", got)
	}
}
