package stack

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// history is a stack's record, and the changes to it that are not stored yet.
type history struct {
	object.Stack
	specs map[int]*api.ReleaseSpec // of the releases that have one, by number; see load

	added []int      // specs to be written
	ops   []store.Op // more to be written
}

func (h *history) release(number int) *api.Release {
	return find(h.Releases, func(r *api.Release) bool { return r.Number == number })
}

// last returns the latest release, or the zero one.
func (h *history) last() api.Release {
	if len(h.Releases) == 0 {
		return api.Release{}
	}
	return h.Releases[len(h.Releases)-1]
}

// lastDeployedSpec returns what the last release that succeeded runs, or nil.
func (h *history) lastDeployedSpec() *api.ReleaseSpec {
	if r := h.Current(); r != nil {
		return h.specs[r.Number]
	}
	return nil
}

// isSettled reports whether the services run nothing of a release that has not succeeded. A rollback also undoes what the
// releases before its own have left unfinished.
func (h *history) isSettled() bool {
	last := h.last()
	return last.Number == 0 || last.State == api.ReleaseDeployed || last.State == api.ReleaseRolledBack
}

// provenSite returns where the last release that succeeded has its files. The record knows more of that place, unless a later
// release has left it.
func (h *history) provenSite() api.StackSite {
	if r := h.lastDeployedSpec(); !h.isSettled() && r != nil && !h.isAt(r.StackSite) {
		return r.StackSite
	}
	return h.StackSite
}

// moveTo gives the stack a site. What it has written in the same place is still there.
func (h *history) moveTo(site api.StackSite) {
	site.WritesHome = site.WritesHome || h.WritesHome && h.isAt(site)
	h.StackSite = site
}

func (h *history) isAt(site api.StackSite) bool {
	return site.Home == h.Home && site.Folder == h.Folder
}

// rollbackTarget returns the release that a rollback goes to, or nil. One that has not succeeded is tried again.
func (h *history) rollbackTarget() *api.Release {
	switch current := h.Current(); {
	case h.isSettled() && current != nil:
		return api.Stack{Releases: h.Releases[:slices.Index(h.Releases, *current)]}.Current()
	case h.last().From != 0:
		return h.release(h.last().From)
	default:
		return current
	}
}

// hasActiveRollout reports whether a rollout is under way.
func (h *history) hasActiveRollout() bool { return h.Rollout != nil && !h.Rollout.State.Ended() }

// add appends a release, and returns its number.
func (h *history) add(r api.Release, spec *api.ReleaseSpec) int {
	if h.specs == nil {
		h.specs = map[int]*api.ReleaseSpec{}
	}

	r.Number = h.last().Number + 1
	h.Releases, h.specs[r.Number], h.added = append(h.Releases, r), spec, append(h.added, r.Number)
	return r.Number
}

// setState gives the rollout a state, and its release too unless that has succeeded before.
func (h *history) setState(state api.ReleaseState) {
	h.Rollout.State = state
	if r := h.release(h.Rollout.Release); r != nil && !r.State.Ended() {
		if r.State = state; state != api.ReleaseDeployed {
			r.Error = h.Rollout.Error
		}
	}
	if state.Ended() {
		h.ops = append(h.ops, store.Op{Key: keyRolloutPlan + h.Name, Delete: true})
	}
	h.trim()
}

// trim keeps the last successful releases, and of as many others only their entries. So failures never crowd out a way back.
func (h *history) trim() {
	var kept []api.Release
	count := map[bool]int{}
	for _, r := range slices.Backward(h.Releases) {
		good := r.State == api.ReleaseDeployed
		count[good]++

		listed := count[good] <= api.ReleasesKept && count[true] <= api.ReleasesKept
		if listed {
			kept = append(kept, r)
		}
		if h.specs[r.Number] != nil && (!listed || r.State.Ended() && !good) {
			delete(h.specs, r.Number)
			h.ops = append(h.ops, store.Op{Key: object.ReleaseKey(h.Name, r.Number), Delete: true})
		}
	}

	slices.Reverse(kept)
	h.Releases = kept
}

func (h *history) unchanged() store.Cond {
	return store.Cond{Key: object.KeyStack + h.Name, Rev: h.Rev}
}

// txn returns the transaction that stores a history, unless it has changed since it was read.
func (h *history) txn() (store.Txn, error) {
	txn := store.Txn{If: []store.Cond{h.unchanged()}, Then: slices.Clone(h.ops)}
	for _, number := range h.added {
		if spec := h.specs[number]; spec != nil {
			op, err := object.Pack(object.ReleaseKey(h.Name, number), &object.Release{Stack: h.Name, Number: number, ReleaseSpec: *spec})
			if err != nil {
				return txn, err
			}
			txn.Then = append(txn.Then, op)
		}
	}

	op, err := object.Put(object.KeyStack+h.Name, h.Stack)
	txn.Then = append(txn.Then, op)
	return txn, err
}

// removal returns the transaction that ends a history. The site stays if data is there of which the cluster knows nothing else.
func (h *history) removal(forgetSite bool) (txn store.Txn, err error) {
	record := store.Op{Key: object.KeyStack + h.Name, Delete: true}
	if left := leftoverSpecs(h.lastDeployedSpec(), h.Left); (h.WritesHome || len(left) > 0) && !forgetSite {
		record, err = object.Put(record.Key, api.Stack{Name: h.Name, StackSite: h.StackSite, Left: left})
	}

	txn = store.Txn{If: []store.Cond{h.unchanged()}, Then: []store.Op{record, {Key: keyRolloutPlan + h.Name, Delete: true}}}
	for _, r := range h.Releases {
		txn.Then = append(txn.Then, store.Op{Key: object.ReleaseKey(h.Name, r.Number), Delete: true})
	}
	return txn, err
}

// sameRelease reports whether two releases differ only in the order of their services, and in the machine that deployed them.
func sameRelease(a, b *api.ReleaseSpec) bool {
	text := func(r api.ReleaseSpec) string {
		r.StackSite = api.StackSite{Home: r.Home, Folder: r.Folder}
		r.Images = nil // they follow from the services
		r.Services = slices.SortedFunc(slices.Values(r.Services), func(a, b api.ReleaseService) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
		encoded, _ := json.Marshal(r) // API types
		return string(encoded)
	}
	return a != nil && b != nil && text(*a) == text(*b)
}

// withUntouchedServices adds the stack's services that a release leaves out: orphans, and those that the command has not selected. They
// belong to it all the same, or going back to it would remove them. last is an earlier release, or nil.
func withUntouchedServices(s *clusterState, r api.ReleaseSpec, unwanted []string, last *api.ReleaseSpec) *api.ReleaseSpec {
	r.Services = slices.Clone(r.Services)
	for _, v := range s.runningRelease().Services {
		if r.Service(v.Spec.Name) != nil || slices.Contains(unwanted, v.Spec.Name) {
			continue
		}

		v.Spec = api.CloneSpec(v.Spec)
		delete(v.Spec.Labels, api.LabelStopped) // going back to the release must not stop it again

		if was := last.Service(v.Spec.Name); was != nil && len(diff(v.Spec, was.Spec)) == 0 {
			v = *was
		} else if was != nil {
			v.DependsOn = was.DependsOn
		}
		r.Services = append(r.Services, v)
	}

	r.Services = ordered(&r)
	return &r
}

// ordered returns a release's services, each after those that it depends on.
func ordered(r *api.ReleaseSpec) (out []api.ReleaseService) {
	seen := map[string]bool{}

	var visit func(name string)
	visit = func(name string) {
		if v := r.Service(name); v != nil && !seen[name] {
			seen[name] = true
			for _, d := range v.DependsOn {
				visit(d.Service)
			}
			out = append(out, *v)
		}
	}

	for _, v := range r.Services {
		visit(v.Spec.Name)
	}
	return out
}
