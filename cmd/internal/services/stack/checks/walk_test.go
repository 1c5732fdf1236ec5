package checks

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/testing/seeds"
)

// draft is a compose file: for each service, the text that it has for each choice.
type draft map[string]map[string]string

// choices are what an edit can set. Those with a slash are mounts.
func choices() map[string][]string {
	return map[string][]string{
		"image": {"image: app", "image: postgres"},
		"env":   {"", "environment: [A=1]"},
		"port":  {"", "ports: ['127.0.0.1::80']"},
		"deploy": {
			"", "", "scale: 2", "deploy: {mode: global}", "deploy: {placement: {constraints: [node.hostname==host3]}}",
			"deploy: {placement: {constraints: [node.hostname!=host1]}}", "deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}",
		},
		"/d":     {"", "data:/d", "data:/d", "other:/d", "/d", "./data/db:/d", "./data/db:/d:ro", "/srv/a:/d", "bound:/d"},
		"/d/sub": {"", "", "other:/d/sub", "./app.conf:/d/sub:ro"},
		"/all":   {"", "./data:/all:ro", "./data:/all", "data:/all:ro", "/srv:/all", "/etc/keys:/all:ro"},
	}
}

func (d draft) String() string {
	var services []string
	for _, name := range slices.Sorted(maps.Keys(d)) {
		var keys, mounts []string
		for _, choice := range slices.Sorted(maps.Keys(d[name])) {
			switch text := d[name][choice]; {
			case text == "":
			case path.IsAbs(choice):
				mounts = append(mounts, "'"+text+"'")
			default:
				keys = append(keys, text)
			}
		}
		services = append(services, fmt.Sprintf("%s: {%s, volumes: [%s]}", name, strings.Join(keys, ", "), strings.Join(mounts, ", ")))
	}
	return strings.Join(services, ", ")
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// edited returns the file with one change.
func (d draft) edited(r *rand.Rand) draft {
	next, name := maps.Clone(d), pick(r, "db", "db", "web", "backup")
	if r.IntN(12) == 0 && len(d) > 1 {
		delete(next, name)
		return next
	}

	next[name] = map[string]string{"image": "image: app"}
	maps.Copy(next[name], d[name])
	choice := pick(r, "image", "env", "port", "deploy", "deploy", "/d", "/d", "/d/sub", "/all")
	next[name][choice] = pick(r, choices()[choice]...)
	return next
}

// seen is the files that a replica has at a path.
type seen struct {
	file            bool   // of the project, which may be laid over data
	place           string // HOST:PATH or HOST:VOLUME/PATH; empty for the container's own
	writes, private bool   // private is an anonymous volume
}

// sees works a replica's storage out anew, so that the walk does not judge the check by the check.
func sees(t *object.Task, p string) (out seen) {
	c := t.Spec.ContainerSpec
	for dir := p; dir != "/"; dir = path.Dir(dir) {
		if slices.ContainsFunc(c.Configs, func(r *swarm.ConfigReference) bool { return r.File.Name == dir }) {
			return seen{file: dir == "/d/sub"}
		}
		i := slices.IndexFunc(c.Mounts, func(m mount.Mount) bool { return m.Target == dir })
		if i < 0 {
			continue
		}

		m := c.Mounts[i]
		source := strings.ReplaceAll(m.Source, "{{.Task.Slot}}", t.Place())
		if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
			source = o.DriverConfig.Options["device"]
		} else if o != nil {
			source = path.Join(source, o.Subpath)
		}
		return seen{false, t.Node + ":" + path.Join(source, strings.TrimPrefix(p, dir)), !m.ReadOnly, strings.Contains(m.Source, "{{")}
	}
	return out
}

// files returns what each service's replicas have at each path, under SERVICE:PATH.
func (w *world) files() map[string][]seen {
	out := map[string][]seen{}
	for name, tasks := range w.running {
		for _, t := range tasks {
			for _, p := range []string{"/d", "/d/sub", "/all", "/all/db"} {
				out[name+":"+p] = append(out[name+":"+p], sees(t, p))
			}
		}
	}
	return out
}

// lost returns a path whose replicas no longer have the data that they wrote there, or "". Data on several hosts may lose some
// replicas and gain others, and a new replica has its own anonymous volumes.
func lost(before, after map[string][]seen, renewed bool) string {
	for at, old := range before {
		now, stays := after[at]
		if !stays || !old[0].writes || now[0].file && strings.HasSuffix(old[0].place, "/sub") || renewed && old[0].private {
			continue
		}

		has := func(all []seen) func(seen) bool {
			return func(s seen) bool { return slices.ContainsFunc(all, func(o seen) bool { return o.place == s.place }) }
		}
		single := !old[0].private && !slices.ContainsFunc(old, func(s seen) bool { return s.place != old[0].place })
		if !slices.ContainsFunc(now, has(old)) || single && slices.ContainsFunc(now, func(s seen) bool { return !has(old)(s) }) {
			return fmt.Sprintf("%s had %v, and has %v", at, old, now)
		}
	}
	return ""
}

// TestWalk edits a compose file at random, deploys it from anywhere, and now and then rolls it back or removes it.
func TestWalk(t *testing.T) {
	var accepted, refused int
	for _, seed := range seeds.Range(t, 20) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			k := &walk{world: newWorld(t), r: rand.New(rand.NewPCG(seed, 0)), file: draft{"db": {"image": "image: app", "/d": "data:/d"}}}
			k.choose = k.r.IntN
			for range 25 {
				if k.step() {
					accepted++
				} else {
					refused++
				}
			}
		})
	}

	if !t.Failed() && (accepted < refused || refused == 0) {
		t.Errorf("%d deploys were accepted, and %d refused", accepted, refused)
	}
}

type walk struct {
	*world
	r          *rand.Rand
	file       draft
	steps      []string
	rolledBack bool // so what runs is not the file
}

func (k *walk) anywhere() command {
	manager := pick(k.r, "host1", "host2", "host3")
	return pick(k.r, command{through: manager}, command{on: manager})
}

func (k *walk) fail(format string, args ...any) {
	k.t.Helper()
	k.t.Fatalf("%s\nafter\n%s", fmt.Sprintf(format, args...), strings.Join(k.steps, "\n"))
}

// step makes one change, and reports whether it was accepted.
func (k *walk) step() bool {
	before, waiting, c, next := k.files(), k.waiting(), k.anywhere(), k.file.edited(k.r)
	c.SwitchStorage, c.RenewAnonymous = k.r.IntN(5) == 0, k.r.IntN(12) == 0

	switch k.r.IntN(14) {
	case 0:
		c.home = pick(k.r, "host1", "host2", "host3")
	case 2:
		if len(k.releases) > 0 && !k.rolledBack {
			next, waiting = k.file, []string{"shop_db", "shop_web", "shop_backup"}
			k.steps = append(k.steps, "stack rm")
			k.removeStack()
		}
	case 1:
		if len(k.releases) > 1 {
			a := k.rollBack(c.SwitchStorage)
			k.rolledBack = true
			k.steps = append(k.steps, fmt.Sprintf("rollback, consent %t: %q", c.SwitchStorage, a.Refusals))
			return k.evaluate(a, command{StackData: api.StackData{StorageConsent: c.StorageConsent}}, before, waiting)
		}
	}

	project := k.load(next.String())
	a := k.deployProject(project, c)
	k.steps = append(k.steps, fmt.Sprintf("%v\n  through %s%s, on it: %t, home %q, consent %t, -V %t: %q",
		next, c.on, c.through, c.on != "", c.home, c.SwitchStorage, c.RenewAnonymous, a.Refusals))
	if !k.evaluate(a, c, before, waiting) {
		return false
	}

	k.file, k.rolledBack = next, false
	releases := k.releases
	again := k.deployProject(project, k.anywhere())
	if k.releases = releases; len(again.Refusals) > 0 || again.plan.HasChanges() {
		k.fail("the same files plan %v: %v", again.plan.ToAPI(), again)
	}
	for _, want := range again.spec.Services {
		got := storage.ServiceNamed(k.Services, want.Spec.Name)
		if len(k.Services) != len(again.spec.Services) || !sparse.Equal(got.Spec, want.Spec) {
			k.fail("nothing is planned, but %s runs\n%+v, want\n%+v", want.Spec.Name, got.Spec, want.Spec)
		}
	}
	return true
}

// waiting returns the services that lack a replica.
func (w *world) waiting() (names []string) {
	for _, s := range w.Services {
		if n := len(w.running[s.Spec.Name]); n == 0 || !planning.IsGlobal(s.Spec) && n < planning.ReplicasOf(s.Spec) {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}

// evaluate holds an answer to the guarantee, and reports whether the release was accepted.
func (k *walk) evaluate(a answer, c command, before map[string][]seen, waiting []string) bool {
	if len(a.Refusals) > 0 {
		isNamed := func(wayOut string) bool { return strings.Contains(a.String(), wayOut) }
		if !slices.ContainsFunc([]string{"--switch-storage", "minictl ", wayOutOfHome}, isNamed) {
			k.fail("the refusal names no way out")
		}
		return false
	}
	if c.SwitchStorage {
		return true
	}

	if what := lost(before, k.files(), c.RenewAnonymous); what != "" {
		k.fail("%s", what)
	}
	for _, name := range k.waiting() {
		if !slices.Contains(waiting, name) {
			k.fail("%s waits for its data", name)
		}
	}
	return true
}
