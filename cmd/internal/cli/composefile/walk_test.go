package composefile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/testing/seeds"
)

// walk is a project that is edited at random, and a cluster that does with it what a deploy from elsewhere does.
type walk struct {
	t   *testing.T
	dir string

	mounts  map[string]string // "" or ":ro", by path
	content files
	labels  map[string]int // of the volume and the network

	site    Site
	volumes map[string]mobyvolume.Volume
	filled  map[string]files // by volume
	network *network.Network
}

// TestUpToDateOverRandomEdits: a deploy names exactly what the service does not get as it is in the files, and a second one changes nothing.
func TestUpToDateOverRandomEdits(t *testing.T) {
	for _, seed := range seeds.Range(t, 8) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := &walk{
			t: t, mounts: map[string]string{}, content: files{"app.conf": "0", "site/index": "0", "data/db/row": "0"}, labels: map[string]int{},
			site: afar, volumes: map[string]mobyvolume.Volume{}, filled: map[string]files{},
		}
		w.dir = w.content.write(t)

		for step := range 25 {
			w.edit(r)
			first, second := w.deploy(), w.deploy()
			if a, b := marshal(first.Services), marshal(second.Services); !bytes.Equal(a, b) {
				t.Fatalf("seed %d, step %d: unchanged files change\n%s\nto\n%s", seed, step, a, b)
			}

			stale := w.stale(second)
			for _, app := range []*Application{first, second} {
				said := strings.Join(slices.Concat(app.Refusals, app.Unapplied), "\n")
				if (said == "") != (len(stale) == 0) || slices.ContainsFunc(stale, func(s string) bool { return !strings.Contains(said, s) }) {
					t.Fatalf("seed %d, step %d: with %v, %q differ, and the deploy says:\n%s", seed, step, w.mounts, stale, said)
				}
			}
		}
	}
}

func (w *walk) edit(r *rand.Rand) {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	switch r.IntN(8) {
	case 0, 1, 2:
		w.mounts[pick("app.conf", "site", "data")] = pick("", ":ro")
	case 3:
		delete(w.mounts, pick("app.conf", "site", "data"))
	case 4, 5:
		name := pick("app.conf", "site/index", "site/new", "data/db/row")
		w.content[name] = pick("0", "1")
		save(w.t, w.dir+"/"+name, w.content[name])
	case 6:
		delete(w.content, "site/new")
		_ = os.Remove(w.dir + "/site/new") // it may not exist
	case 7:
		w.labels[pick("volume", "network")] = r.IntN(2)
	}

	mounts := "cache:/cache"
	for name, mode := range w.mounts { // in any order
		mounts += fmt.Sprintf(", './%s:/%[1]s%s'", name, mode)
	}
	save(w.t, w.dir+"/compose.yaml", web("volumes: [" + mounts + "]")["compose.yaml"]+
		fmt.Sprintf("volumes: {cache: {labels: {n: %d}}}\nnetworks: {default: {labels: {n: %d}}}", w.labels["volume"], w.labels["network"]))
}

// deploy compares what exists, and creates what does not.
func (w *walk) deploy() *Application {
	app := mustTranslate(w.t, w.dir, w.site)
	w.site = running(afar, app)

	for _, v := range w.volumes {
		app.CompareVolume("host1", v)
		planEditsOfWritten(app, v)
	}
	if w.network == nil {
		w.network = &network.Network{Name: app.Networks[0].Name, EnableIPv4: true, Labels: app.Networks[0].Options.Labels}
	}
	app.CompareNetwork(*w.network)

	for _, v := range app.Volumes {
		if w.filled[v.Name] == nil {
			var archive bytes.Buffer
			if err := v.Seed(&archive); err != nil {
				w.t.Fatal(err)
			}
			w.volumes[v.Name], w.filled[v.Name] = mobyvolume.Volume{Name: v.Name, Labels: v.Labels(w.t.Context())}, w.unpack(&archive)
		}
	}
	if m := containerOf(w.t, app, "web").Mounts[0]; w.volumes[m.Source].Name == "" {
		w.volumes[m.Source] = mobyvolume.Volume{Name: m.Source, Labels: m.VolumeOptions.Labels}
	}
	return app
}

// stale names what a replica gets otherwise than the files have it.
func (w *walk) stale(app *Application) (names []string) {
	c, sees := containerOf(w.t, app, "web"), files{}
	for _, m := range c.Mounts[1:] {
		for name, text := range w.filled[m.Source] {
			sees[path.Join(m.Target, strings.TrimPrefix(name, m.VolumeOptions.Subpath))[1:]] = text
		}
	}
	for _, r := range c.Configs {
		data := app.Configs[slices.IndexFunc(app.Configs, func(c swarm.ConfigSpec) bool { return c.Name == r.ConfigName })].Data
		held := files{"": string(data)}
		if archive, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			held = w.unpack(archive)
		}
		for name, text := range held {
			sees[path.Join(r.File.Name, name)[1:]] = text
		}
	}

	for _, name := range slices.Concat(slices.Collect(maps.Keys(w.content)), slices.Collect(maps.Keys(sees))) {
		top, _, _ := strings.Cut(name, "/")
		if _, mounted := w.mounts[top]; mounted && sees[name] != w.content[name] {
			names = append(names, "./"+name)
		}
	}
	if w.volumes["shop_cache"].Labels["n"] != fmt.Sprint(w.labels["volume"]) {
		names = append(names, "volume shop_cache")
	}
	if w.network.Labels["n"] != fmt.Sprint(w.labels["network"]) {
		names = append(names, "network shop_default")
	}
	return names
}

func (w *walk) unpack(r io.Reader) files {
	out, archive := files{}, tar.NewReader(r)
	for h, err := archive.Next(); err == nil; h, err = archive.Next() {
		if text, _ := io.ReadAll(archive); h.Typeflag == tar.TypeReg {
			out[h.Name] = string(text)
		}
	}
	return out
}
