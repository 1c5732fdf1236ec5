package service

import (
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestBoundDirectoryShowsItsCopy(t *testing.T) {
	newest := &api.VolumeCopy{Host: "host2", Time: time.Unix(1, 0)}
	copies := []api.VolumeCopyStatus{{Volume: api.DirectoryVolumeName("pg", "/srv/pg"), Host: "host1", Newest: newest, Count: 1}}
	for _, c := range []struct {
		dir, host string
		hasCopy   bool
	}{{"/srv/pg", "host1", true}, {"/srv/pg/index", "host1", true}, {"/srv/pg", "host3", false}, {"/opt/pg", "host1", false}} {
		var out strings.Builder
		err := writeBindings(&out, "{{.Copy}}", []api.Binding{{Volume: c.dir, Node: c.host}}, copies)
		if err != nil || strings.Contains(out.String(), "ago") != c.hasCopy {
			t.Errorf("%s on %s: %q, %v", c.dir, c.host, out.String(), err)
		}
	}
}
