// Package access says what a worker may know and change of services.
//
// A worker gets its own tasks whole, and their secrets, configs and registry credentials until they end. Of services and of
// other hosts' tasks it gets an outline: what it needs to resolve their names, forward their ports, and check what other
// workers announce. It writes only its own reports, and its part in the move of a volume. If it runs a proxy, it also gets
// the password files and error pages of routes.
package access

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// filter chooses each worker's share. All workers of a manager share what it has decoded.
type filter struct {
	mu       sync.Mutex
	services cache[object.Service]
	tasks    cache[object.Task]
	statuses cache[object.Status]
	bindings cache[object.Binding]
	holds    cache[hold]

	routeFiles cache[routeFiles]
	secrets    cache[version]
	configs    cache[version]
}

// needs is what a worker's tasks and its proxy refer to.
type needs struct {
	images  map[string]bool
	pulls   map[pull]bool
	secrets map[string]bool // IDs
	configs map[string]bool
}

// pull is a service's image, which a task may have to fetch with that service's credentials.
type pull struct{ service, image string }

// NewFilter returns the authz.Rule.Filter for the keys of services.
func NewFilter() func(*authz.View) []store.Pair { return new(filter).apply }

// FilterReads returns the authz.Rule.Reads of that filter.
func FilterReads() []string {
	return []string{
		object.KeyService, object.KeyTask, object.KeyStatus, object.KeyBinding, object.KeyHold, object.KeySettings,
		object.KeySecret, object.KeyConfig, object.KeyConfigData, object.KeyReplacement, object.KeyEdge, keyspace.SpecPrefix,
		object.KeyPolicy,
	}
}

func (f *filter) apply(v *authz.View) []store.Pair {
	f.mu.Lock()
	defer f.mu.Unlock()

	out, n := f.showTasks(v)
	out = append(out, f.showServices(v, n)...)
	out = append(out, f.showRouteFiles(v, n)...)
	out = append(out, showFiles(v, n)...)
	out = append(out, showLimits(v)...)
	out = append(out, showEdgeLabels(v)...)

	self := string(v.Worker)
	for _, b := range f.bindings.decode(v.Range(object.KeyBinding)) {
		if b.value.Node == self || movesTo(v, self, b.value) || movesFrom(v, self, b.value) {
			out = append(out, b.Pair)
		}
	}
	for _, h := range f.holds.decode(v.Range(object.KeyHold)) {
		if h.value.concerns(self) {
			out = append(out, h.Pair)
		}
	}

	for _, p := range v.Range(object.KeySettings) {
		var s object.Settings
		if json.Unmarshal(p.Value, &s) == nil {
			out = append(out, with(p, settingsOutline(s)))
		}
	}
	return out
}

// movesTo reports whether a binding's volume is on its way to a node, which may have to rebind it.
func movesTo(v *authz.View, node string, b *object.Binding) bool {
	h, held := holdOn(v, b.Node, b.Volume)
	return held && h.To.Node == node
}

// movesFrom reports whether a binding has followed a volume that a node is still handing over. That keeps the node from taking
// its copy back if the target is lost.
func movesFrom(v *authz.View, node string, b *object.Binding) bool {
	h, held := holdOn(v, node, b.Volume)
	return held && h.ID != "" && h.ID == b.ID
}

func holdOn(v *authz.View, node, volume string) (h hold, held bool) {
	p := v.Range((&object.Hold{Node: node, Volume: volume}).Key())
	held = len(p) == 1 && json.Unmarshal(p[0].Value, &h) == nil
	return h, held
}

// showTasks returns the worker's own tasks, the outlines of others that have not ended, and the statuses of both.
func (f *filter) showTasks(v *authz.View) (out []store.Pair, n needs) {
	n = needs{map[string]bool{}, map[pull]bool{}, map[string]bool{}, map[string]bool{}}

	statuses := map[string]*decoded[object.Status]{}
	for _, st := range f.statuses.decode(v.Range(object.KeyStatus)) {
		statuses[strings.TrimPrefix(st.Key, object.KeyStatus)] = st
	}

	var others []*decoded[object.Task]
	for _, t := range f.tasks.decode(v.Range(object.KeyTask)) {
		now, st := *t.value, statuses[t.value.ID]
		if st != nil && st.value.Node == now.Node {
			now.SetStatus(*st.value)
		} else {
			st = nil
		}

		switch {
		case now.Node == string(v.Worker):
			n.add(&now)
			out = append(out, t.Pair)
			if st != nil {
				out = append(out, st.Pair)
			}
		case !now.Ended(), now.Unreplaced() && now.Routed.Network != "": // requests wait for its successor
			others = append(others, t)
			if st != nil && st.value.Run >= now.Run { // outlines have no Run, so a task that runs again would seem ended
				out = append(out, st.outlined(false, statusOutline))
			}
		}
	}

	for _, t := range others {
		out = append(out, t.outlined(n.images[imageOf(t.value.Spec)], taskOutline))
	}
	return out, n
}

// add notes what a task of the worker refers to. A host may never report an end, so a task that is no longer wanted counts as
// ended: the container has its files by then, and does not start again.
func (n needs) add(t *object.Task) {
	c := t.Spec.ContainerSpec
	if c == nil || t.Ended() {
		return
	}

	n.images[c.Image] = true
	if !t.Wanted() {
		return
	}

	n.pulls[pull{t.Service, c.Image}] = true
	for _, r := range c.Secrets {
		n.secrets[r.SecretID] = true
	}
	for _, r := range c.Configs {
		n.configs[r.ConfigID] = true
	}
}

// showServices returns every service's outline, with its credentials if the worker has a task to pull for.
func (f *filter) showServices(v *authz.View, n needs) (out []store.Pair) {
	for _, s := range f.services.decode(v.Range(object.KeyService)) {
		pulls := n.pulls[pull{s.value.ID, imageOf(s.value.Spec.TaskTemplate)}]
		if !pulls || s.value.Auth == "" {
			out = append(out, s.outlined(pulls, serviceOutline))
			continue
		}

		outline := serviceOutline(s.value, true)
		if auth, ok := resealAuth(v, s.value.Auth); ok {
			outline.Auth = auth
		}
		out = append(out, with(s.Pair, outline))
	}
	return out
}

func resealAuth(v *authz.View, auth string) (string, bool) {
	sealed, ok := object.SealedAuth(auth)
	if ok {
		sealed, ok = v.Reseal(sealed)
	}
	return object.AuthOf(sealed), ok
}

// showFiles returns the secrets and configs that the worker needs.
func showFiles(v *authz.View, n needs) (out []store.Pair) {
	for id := range n.secrets {
		var s object.Secret
		p := v.Range(object.KeySecret + id)
		if len(p) != 1 || json.Unmarshal(p[0].Value, &s) != nil {
			continue
		}

		if sealed, ok := v.Reseal(s.Sealed); ok {
			s.Sealed = sealed
			out = append(out, with(p[0], s))
		}
	}

	for id := range n.configs {
		if id != "" { // which would select them all
			out = append(append(out, v.Range(object.KeyConfig+id)...), v.Range(object.KeyConfigData+id)...)
		}
	}
	return out
}

// showLimits returns the limits of all stacks, since a worker needs them before it gets a task or a container of compose run.
func showLimits(v *authz.View) (out []store.Pair) {
	for _, p := range v.Range(object.KeyPolicy) {
		var policy api.StackPolicy
		if json.Unmarshal(p.Value, &policy) == nil && policy.Limits.IsSet() {
			out = append(out, with(p, api.StackPolicy{Limits: policy.Limits}))
		}
	}
	return out
}

// with returns p with another value.
func with[T any](p store.Pair, value T) store.Pair {
	p.Value, _ = json.Marshal(value) // authz.Readable has seen to what workers wrote
	return p
}

// decoded is a pair with its value, which must not be changed.
type decoded[T any] struct {
	store.Pair
	value    *T
	outlines map[bool]store.Pair
}

// outlined returns the pair with its value's outline, which names the image if withImage is set.
func (d *decoded[T]) outlined(withImage bool, outline func(v *T, withImage bool) T) store.Pair {
	if _, ok := d.outlines[withImage]; !ok {
		d.outlines[withImage] = with(d.Pair, outline(d.value, withImage))
	}
	return d.outlines[withImage]
}

// cache holds the pairs of one prefix as they were last decoded.
type cache[T any] map[string]*decoded[T]

// decode returns the readable ones of pairs, which are all below the prefix.
func (c *cache[T]) decode(pairs []store.Pair) []*decoded[T] {
	out, next := make([]*decoded[T], 0, len(pairs)), make(cache[T], len(pairs))
	for _, p := range pairs {
		d := (*c)[p.Key]
		if d == nil || d.Rev != p.Rev || !bytes.Equal(d.Value, p.Value) {
			d = &decoded[T]{Pair: p, value: new(T), outlines: map[bool]store.Pair{}}
			if json.Unmarshal(p.Value, d.value) != nil {
				continue
			}
		}
		out, next[p.Key] = append(out, d), d
	}

	*c = next
	return out
}
