package swarm

import (
	"fmt"
	"testing"
)

func TestWhatCountsAsADifference(t *testing.T) {
	const manual = "## Differences from Swarm\n\n| Case | minictl | Swarm |\n|---|---|---|\n| Overlays | a | b |\n"

	for _, c := range []struct{ swarm, ours, manual, want string }{
		{`{"Env": ["A", "B"], "Args": null}`, `{"Env": ["B", "A"], "Args": []}`, "", `[]`},
		{`{"Args": ["A"]}`, `{"Args": ["A", "A"]}`, "", `[network[n].Args[1]: Swarm [], minictl ["A"]]`},
		{`{"Global": {}}`, `{}`, "", `[network[n]: Swarm [], minictl ["{}"] network[n].Global: Swarm ["{}"], minictl []]`},
		{`{"Version": {"Index": 1}}`, `{"Version": {"Index": 2}}`, "", `[]`},
		{`{"Attachable": false}`, `{"Attachable": true}`, manual, `[]`},
		{`{"Attachable": false}`, `{"Attachable": true}`, "", `[network[n].Attachable: Swarm ["false"], minictl ["true"]]`},
		{`{"Attachable": true}`, `{"Attachable": false}`, manual, `[network[n].Attachable: Swarm ["true"], minictl ["false"]]`},
	} {
		swarm, ours := facts{}, facts{}
		swarm.addJSON("network[n]", []byte(c.swarm))
		ours.addJSON("network[n]", []byte(c.ours))

		if got := fmt.Sprint(unexplained(compare(swarm, ours), rows(c.manual))); got != c.want {
			t.Errorf("%s against %s:\n got %s\nwant %s", c.swarm, c.ours, got, c.want)
		}
	}
}
