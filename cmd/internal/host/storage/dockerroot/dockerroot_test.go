package dockerroot

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

var (
	randomName = strings.Repeat("ab", 32)
	importTime = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
)

const fromComposeUp = `, "com.docker.compose.config-hash": "1"`

func containerFile(project, labels, state string) *fstest.MapFile {
	return &fstest.MapFile{Data: []byte(`{"ID": "c0ffee", "Name": "/shop-db-2", "State": {` + state + `},
		"Config": {"Labels": {"com.docker.compose.project": "` + project + `",
		"com.docker.compose.service": "db", "com.docker.compose.container-number": "2"` + labels + `}},
		"MountPoints": {"/d": {"Name": "` + randomName + `"}, "/named": {"Name": "shop_data"}, "/bind": {"Source": "/srv"}}}`)}
}

func recordIn(state adoption.State) adoption.Record {
	return adoption.Record{}.With(adoption.Move{
		Projects:   []string{"shop"},
		State:      state,
		DockerRoot: "/srv/docker",
		Containers: []adoption.Container{{ID: "c0ffee", StartedAt: "monday"}},
		Volumes:    []adoption.Volume{{Name: "shop_data"}},
	})
}

func TestRemains(t *testing.T) {
	host := fstest.MapFS{
		"etc/docker/daemon.json":                          {Data: []byte(`{"data-root": "/srv/docker"}`)},
		"srv/docker/volumes/shop_data/_data/row":          {},
		"srv/docker/volumes/empty/_data":                  {Mode: fs.ModeDir},
		"srv/docker/volumes/" + randomName + "/_data/row": {},
		"srv/docker/containers/1/config.v2.json":          containerFile("shop", fromComposeUp, ""),
		"srv/docker/containers/2/config.v2.json":          containerFile("blog", fromComposeUp, ""),
		"srv/docker/containers/3/config.v2.json":          containerFile("shop", "", ""),
		"srv/docker/containers/4/config.v2.json":          containerFile("shop", fromComposeUp+`, "com.docker.compose.oneoff": "True"`, ""),
		"srv/docker/containers/5/config.v2.json":          {Data: []byte("{")},
	}
	r := engineOn(host, nil).remains("shop", adoption.Record{}, func(string) (time.Time, bool) { return time.Time{}, false })

	want := "[{shop-db-2 db 2 true [{/d ID /srv/docker/volumes/ID/_data}]}] map[shop_data:/srv/docker/volumes/shop_data/_data]"
	if got := strings.ReplaceAll(fmt.Sprint(r.Containers, r.Volumes), randomName, "ID"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestWhichCopyIsCurrent(t *testing.T) {
	for name, c := range map[string]struct {
		record                       adoption.Record
		state                        string
		written                      time.Duration // in Docker, after the import
		wantOutdated, wantContainers int
	}{
		"imported by hand":           {written: -time.Hour, wantContainers: 1},
		"written after the import":   {written: time.Hour, wantOutdated: 1, wantContainers: 1},
		"half copied":                {record: recordIn(adoption.Copying), wantOutdated: 1, wantContainers: 1},
		"adopted":                    {record: recordIn(adoption.Adopted), written: time.Hour},
		"adopted, and started again": {record: recordIn(adoption.Adopted), state: `"Running": true, "Pid": 7`, wantContainers: 1},
		"returned":                   {record: recordIn(adoption.Returned), wantOutdated: 1, wantContainers: 1},
	} {
		host := fstest.MapFS{
			"srv/docker/volumes/shop_data/_data/pg/row": {ModTime: importTime.Add(c.written)},
			"srv/docker/containers/1/config.v2.json":    containerFile("shop", fromComposeUp, c.state),
			"proc/7/cgroup":                             {Data: []byte("0::/system.slice/docker-c0ffee.scope\n")},
		}
		r := engine{host, []string{"srv/docker"}}.remains("shop", c.record, func(string) (time.Time, bool) { return importTime, true })
		if len(r.Outdated) != c.wantOutdated || len(r.Containers) != c.wantContainers || len(r.Volumes) > 0 {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

func TestRunsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		state             adoption.State
		project, inDocker string
		want              []string
	}{
		"started":           {adoption.Adopted, "shop", `"Running": true, "Pid": 7`, []string{"shop"}},
		"stopped":           {adoption.Adopted, "shop", `"Running": false, "Pid": 7`, nil},
		"after a power cut": {adoption.Adopted, "shop", `"Running": true, "Pid": 8`, nil},
		"another project":   {adoption.Adopted, "blog", `"Running": true, "Pid": 7`, nil},
		"after an undo":     {adoption.Returned, "shop", `"Running": true, "Pid": 7`, nil},
	} {
		host := fstest.MapFS{
			"proc/7/cgroup":                          {Data: []byte("0::/system.slice/docker-c0ffee.scope\n")},
			"proc/8/cgroup":                          {Data: []byte("0::/system.slice/cron.service\n")},
			"srv/docker/containers/1/config.v2.json": containerFile(c.project, fromComposeUp, c.inDocker),
		}
		if got := runsAgain(host, recordIn(c.state)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
