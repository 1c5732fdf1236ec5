package migrate

import (
	"maps"
	"strings"
	"testing"
)

func TestServingWorkersAreLabelled(t *testing.T) {
	type records = map[string]string
	with := func(base, more records) records {
		all := maps.Clone(base)
		maps.Copy(all, more)
		return all
	}
	hosts := records{
		"node/m": `{"name":"m","role":"manager"}`,
		"node/1": `{"name":"plain","role":"worker"}`,
		"node/2": `{"name":"drained","role":"worker"}`, "node-spec/2": `{"availability":"drain","labels":{"disk":"ssd"}}`,
		"node/3": `{"name":"out","role":"worker"}`, "node-spec/3": `{"labels":{"io.minictl.edge":"false"}}`,
	}
	routed := with(hosts, records{"service/1": serviceWithRoutes("a.com:80")})
	managersOnly := with(routed, records{"edge/settings": `{"ManagersOnly":true}`})

	for name, c := range map[string]struct {
		before, after records
		note          string
	}{
		"with a route": {routed, with(routed, records{
			"node-spec/1": `{"labels":{"io.minictl.edge":"true"}}`,
			"node-spec/2": `{"availability":"drain","labels":{"disk":"ssd","io.minictl.edge":"true"}}`,
		}), "answer for routes: drained, plain."},
		"without routes": {hosts, hosts, "once you give them the label io.minictl.edge=true: drained, plain."},
		"managers only":  {managersOnly, managersOnly, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, notes := migrateRecords(t, labelServingWorkers, c.before)
			wantTrees(t, got, c.after)
			if !strings.Contains(notes, c.note) || (notes == "") != (c.note == "") {
				t.Error(notes)
			}
		})
	}
}
