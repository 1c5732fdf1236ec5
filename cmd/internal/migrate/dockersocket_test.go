package migrate

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestContainersKeepTheirSocket(t *testing.T) {
	for owner, listens := range map[string]bool{api.SocketOfDocker: true, api.SocketOfMinictl: false} {
		db, err := state.Open(filepath.Join(t.TempDir(), "state.db"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })

		for name, c := range map[string]struct{ source, labels string }{
			"socket":  {"/var/run/docker.sock", "null"},
			"volumes": {"/var/lib/docker/volumes/", `{"own":"kept"}`},
			"chosen":  {"/run/docker.sock", `{"io.minictl.docker-socket":"minictl"}`},
			"other":   {"/srv", "null"},
		} {
			record := fmt.Sprintf(`{"spec":{"name":%q,"config":{"Labels":%s},"mounts":[{"type":"bind","source":%q}]}}`, name, c.labels, c.source)
			if err := db.Put(state.Containers, name, treeOf(record)); err != nil {
				t.Fatal(err)
			}
		}

		var notes []string
		h := Host{State: db, Notify: func(change string) { notes = append(notes, change) }}
		for _, listensNow := range []bool{listens, !listens} {
			if err := labelDockerSockets(h, func() bool { return listensNow }); err != nil {
				t.Fatal(err)
			}
		}

		got := map[string]string{}
		err = state.Each(db, state.Containers, func(c state.Container) {
			got[c.Spec.Name] = c.Spec.Config.Labels[api.LabelDockerSocket] + c.Spec.Config.Labels["own"]
		})
		if want := (map[string]string{"socket": owner, "volumes": owner + "kept", "chosen": "minictl", "other": ""}); err != nil || !maps.Equal(got, want) {
			t.Errorf("the labels are %v (%v)", got, err)
		}
		if len(notes) != 1 || !strings.Contains(notes[0], "socket, volumes keep") {
			t.Errorf("the notes are %q", notes)
		}
	}
}
