package plan

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

var anonymous = strings.Repeat("ab", 32)

// shopFile is the service db, as the container of shopDB was made from it.
const shopFile = `image: postgres:15, environment: {KEY: tulip}, ports: ["5432:5432"], labels: {tier: data}, volumes: ["data:/d", /tmp/a, "./conf:/c:ro"]`

// shopDB returns what Docker shows of that service's container. change is JSON that overrides parts of it.
func shopDB(t *testing.T, dir, change string) container.InspectResponse {
	t.Helper()
	c := running(t, "shop", "db", `{
		"Config": {"Image": "postgres:15", "Env": ["PATH=/bin", "KEY=tulip"], "Cmd": ["postgres"], "Labels": {"tier": "data"}},
		"HostConfig": {"RestartPolicy": {"Name": "always"}, "PortBindings": {"5432/tcp": [{"HostPort": "5432"}]}},
		"NetworkSettings": {"Networks": {"shop_default": {}}},
		"Mounts": [
			{"Type": "volume", "Name": "shop_data", "Source": "/x", "Destination": "/d", "RW": true},
			{"Type": "volume", "Name": "`+anonymous+`", "Source": "/y", "Destination": "/tmp/a", "RW": true},
			{"Type": "bind", "Source": "`+dir+`/conf", "Destination": "/c"}]}`)
	decode(t, change, &c)
	return c
}

// running returns a container with some JSON applied. Without a project, it is one of docker run.
func running(t *testing.T, project, service, text string) (c container.InspectResponse) {
	t.Helper()
	id := fmt.Sprintf("%.64x", strings.Repeat(service+project, 32))
	decode(t, fmt.Sprintf(`{"Id": %q, "Name": "/%s-%s-1", "Image": "sha256:1", "State": {"Running": true, "StartedAt": "monday"},
		"Config": {"Hostname": "%.12s", "Labels": {}}, "HostConfig": {}}`, id, project, service, id), &c)
	if project == "" {
		c.Name = "/" + service
	} else {
		c.Config.Labels = map[string]string{api.LabelComposeProject: project, api.LabelComposeService: service, api.LabelComposeHash: "1"}
	}
	decode(t, text, &c)
	return c
}

func decode[T container.InspectResponse | image.InspectResponse](t *testing.T, text string, into *T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

// inventoryOf returns an engine with some containers, and with the volumes and networks that they use.
func inventoryOf(t *testing.T, containers ...container.InspectResponse) *docker.Inventory {
	t.Helper()
	var img image.InspectResponse
	decode(t, `{"Config": {"Env": ["PATH=/bin"], "Cmd": ["postgres"]}, "RootFS": {"Layers": ["15"]}}`, &img)

	inv := &docker.Inventory{
		Root:       "/var/lib/docker",
		Containers: docker.Describe(containers),
		Images:     map[string]*image.InspectResponse{"sha256:1": &img},
		Volumes:    map[string]volume.Volume{},
		Networks:   map[string]network.Summary{},
	}
	for _, c := range inv.Containers {
		for _, m := range c.Volumes() {
			inv.Volumes[m.Name] = volume.Volume{Name: m.Name, Driver: "local", Mountpoint: "/docker/" + m.Name}
		}
		for _, name := range c.Networks() {
			inv.Networks[name] = network.Summary{Network: network.Network{Name: name, Driver: "bridge"}}
		}
	}
	return inv
}

// shopIn returns the project shop, whose service db has some keys.
func shopIn(t *testing.T, dir, keys string) Project {
	t.Helper()
	file := filepath.Join(dir, "compose.yaml")
	if err := os.WriteFile(file, []byte("services: {db: {"+keys+"}}\nvolumes: {data: {}, other: {}}\nnetworks: {back: {}}"), 0o644); err != nil {
		t.Fatal(err)
	}
	files, err := composefile.Load(t.Context(), composefile.Options{Name: "shop", Files: []string{file}})
	if err != nil {
		t.Fatal(err)
	}
	app, err := files.Application(composefile.Site{Home: "host1", Folder: dir, Here: true, KeepsBinds: true})
	if err != nil {
		t.Fatal(err)
	}
	return Project{Name: "shop", Dir: dir, Model: files.Model(), App: app}
}

// wantLines checks that some lines match a pattern. The empty pattern wants no lines.
func wantLines(t *testing.T, what string, lines []string, pattern string) {
	t.Helper()
	text := strings.Join(lines, "\n")
	if (pattern == "") != (text == "") || !regexp.MustCompile("(?s)"+pattern).MatchString(text) {
		t.Errorf("%s: want %q, got:\n%s", what, pattern, text)
	}
}
