package deploy

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func TestAHostThatIsDownIsNotTakenForUpToDate(t *testing.T) {
	host := swarm.Node{ID: "n2", Description: swarm.NodeDescription{Hostname: "host2"}, Status: swarm.NodeStatus{State: swarm.NodeStateDown}}
	s := &stackState{name: "shop", localNodeID: "n2", nodes: []swarm.Node{host}}
	d := &deployer{client: &client.Client{}, volumeBindings: []composefile.VolumeBinding{{Volume: "shop_data", Host: "host2"}}}

	var db composefile.Service
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "shop_data"}}}
	app := &composefile.Application{Services: []composefile.Service{db}}

	reportUnapplied(t.Context(), s, app, d.inspectHosts(t.Context(), s, app))
	if want := "cannot tell whether the volumes and mounts on host2 are as in the files: host2 is down"; !slices.Equal(app.Unapplied, []string{want}) {
		t.Errorf("not applied: %q", app.Unapplied)
	}
}

func TestASilentHostWithWrittenPathsNeedsAConfirmation(t *testing.T) {
	for name, c := range map[string]struct{ isDown, isReadOnly, want bool }{
		"silent": {want: true}, "down, so nothing runs there": {isDown: true}, "read-only": {isReadOnly: true},
	} {
		replica := replicaMounts{mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/db", ReadOnly: c.isReadOnly}}}
		host := &hostInspection{host: "host2", replicas: []replicaMounts{replica}, isDown: c.isDown, err: context.DeadlineExceeded}
		if got := uncheckedData(&composefile.Application{}, []*hostInspection{host}); (len(got) > 0) != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestAReplacedFileIsDataIfItWasWritten(t *testing.T) {
	for name, c := range map[string]struct {
		mode             fs.FileMode
		started, written time.Duration // since the container's creation
		isReadOnly, want bool
	}{
		"a directory":                  {mode: fs.ModeDir, written: -time.Hour, want: true},
		"a database":                   {written: time.Hour, want: true},
		"written during the start":     {started: 2 * time.Second, written: time.Second, want: true},
		"saved just before the deploy": {started: time.Second, written: -time.Second},
		"saved before a reboot":        {started: time.Hour, written: time.Minute},
		"read-only":                    {written: time.Hour, isReadOnly: true},
	} {
		created := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch path.Base(r.URL.Path) {
			case "archive":
				stat, _ := json.Marshal(container.PathStat{Mode: c.mode, Mtime: created.Add(c.written)})
				w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(stat))
			case "json":
				fmt.Fprintf(w, `{"Created": %q, "State": {"StartedAt": %q}}`,
					created.Format(time.RFC3339), created.Add(c.started).Format(time.RFC3339))
			default:
				fmt.Fprint(w, `["/srv/app.db"]`)
			}
		}))
		t.Cleanup(host.Close)
		hostClient, err := client.New(client.WithHost("tcp://" + host.Listener.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}

		replica := replicaMounts{container: "c1", mounts: []mount.Mount{{Source: "/srv/app.db", Target: "/app.db", ReadOnly: c.isReadOnly}}}
		err = replica.load(t.Context(), hostClient)
		if err != nil || len(replica.replaced) != 1 || (len(replica.replacedData) > 0) != c.want {
			t.Errorf("%s: of %q, the data is %q (%v)", name, replica.replaced, replica.replacedData, err)
		}
	}
}

func TestAFinishedJobShowsItsHomeMount(t *testing.T) {
	job := serviceOf("shop_migrate", mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/shop/migrations", Target: "/sql", ReadOnly: true}))
	s := stackOf(job)
	s.tasks = []swarm.Task{{
		ServiceID: "shop_migrate", NodeID: "host1", Spec: job.Spec.TaskTemplate,
		Status: swarm.TaskStatus{State: swarm.TaskStateComplete, ContainerStatus: &swarm.ContainerStatus{ContainerID: "c1"}},
	}}
	homeMounts := []composefile.HomeMount{{Path: "./migrations", Target: "/sql"}}
	app := &composefile.Application{Services: []composefile.Service{{Spec: job.Spec, HomeMounts: homeMounts}}}

	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/containers/c1/archive") && r.URL.Path != "/_ping" {
			t.Errorf("a container that has ended is asked for %s", r.URL.Path)
		}
		w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString([]byte("{}")))
	}))
	t.Cleanup(host.Close)
	hostClient, err := client.New(client.WithHost("tcp://" + host.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}

	inspections := planInspections(s, app, nil)
	if len(inspections) != 1 {
		t.Fatalf("%d hosts are asked", len(inspections))
	}
	err = inspections[0].load(t.Context(), hostClient, app)
	if _, isCompared := inspections[0].homeMounts["./migrations"]; err != nil || !isCompared {
		t.Errorf("the mount is not compared (%v)", err)
	}
}
