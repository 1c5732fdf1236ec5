package volumebinding

import (
	"fmt"
	"path"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// A writable bind mount ties a replica to its host as a volume does. But no host reports its directories, so such a binding has no
// identity to follow. It changes only with `service bind`, a restore, or new constraints with --switch-storage.

// Directories returns the paths of n in which a task keeps data if it runs there.
func Directories(t *object.Task, n object.Node) (paths []string) {
	for _, m := range directoryMounts(t) {
		paths = append(paths, path.Clean(expand(m, t, n)))
	}
	return paths
}

// directoryMounts returns the bind mounts in which the task's successor would look for data.
func directoryMounts(t *object.Task) []mount.Mount {
	return xslices.Filter(t.Mounts(), func(m mount.Mount) bool {
		return m.Type == mount.TypeBind && !m.ReadOnly && path.IsAbs(m.Source) && container.MayHoldData(m.Source) && !varies(m, t, nextTask)
	})
}

// bindsDirectoryOf reports whether a task on n has a bind mount, even a read-only one, of the directory for which a volume stands.
func bindsDirectoryOf(t *object.Task, n object.Node, name string) bool {
	return slices.ContainsFunc(t.Mounts(), func(m mount.Mount) bool {
		return m.Type == mount.TypeBind && api.IsVolumeOfPath(name, expand(m, t, n))
	})
}

// awaitDirectories is Where for a task that nothing binds. It may still read a directory that a restore is replacing.
func (tb *Table) awaitDirectories(t *object.Task) Verdict {
	for _, n := range tb.given.Nodes {
		mayRunThere := n.Status.State == swarm.NodeStateReady && (t.For == "" || t.For == n.ID) && meets(t.Spec, n)
		if why := tb.held(t, n); why != "" && mayRunThere {
			return Verdict{Wait: why, Held: true}
		}
	}
	return Verdict{}
}

// ExpectsFilesOfHome reports whether a compose service runs on one host, and mounts a path that its project has at its home. Such a service
// starts there if its constraints allow it.
func ExpectsFilesOfHome(s *object.Service, t *object.Task) bool {
	writesDirectory := t.Options.HasBindVolume || len(directoryMounts(t)) > 0
	return s.Rules().InProject && (writesDirectory && SharesOneCopy(s) || MountsHostPath(t) && Single(&s.Spec))
}

// bindDirectories is Bind for the directories of a task on n.
func (tb *Table) bindDirectories(s *object.Service, t *object.Task, n object.Node) {
	r := ReplicaOf(s, t)
	if r.Global != "" { // it has no other host to go to
		return
	}

	// Task history must not bring back a binding that its user has ended: see Abandoned.
	isLeaving := !meets(s.Spec.TaskTemplate, n)
	for _, dir := range Directories(t, n) {
		hasContainer := t.Status.Container != ""
		if b := tb.find(r, dir); b != nil {
			b.Used = b.Used || hasContainer
		} else if !isLeaving {
			tb.add(&object.Binding{Replica: r, Volume: dir, Created: tb.latest(s), Node: n.ID, Host: n.Name(), Used: hasContainer})
		}
	}
}

// followOtherData takes the bindings to logs, caches and running state to the host to which a move or a restore has brought all other
// data of their replica. Such directories are never copied, so the replica would wait for them for good.
func (tb *Table) followOtherData() {
	for _, b := range tb.All() {
		if !IsToSystemPath(b) || !tb.mounted(b) {
			continue
		}
		others := xslices.Filter(tb.bindings[b.Replica], func(o *object.Binding) bool { return !IsToSystemPath(o) && tb.mounted(o) })
		isSplit := slices.ContainsFunc(others, func(o *object.Binding) bool { return o.Node != others[0].Node })
		if len(others) > 0 && !isSplit && others[0].Node != b.Node {
			tb.drop(b)
			b.Node, b.Host = others[0].Node, others[0].Host
			tb.add(b)
		}
	}
}

// IsToSystemPath reports whether a binding is to a directory among the host's logs, caches or running state, which gets no copies.
func IsToSystemPath(b *object.Binding) bool {
	return b.IsDirectory() && container.IsSystemPath(b.Volume)
}

// joinDirectories limits a task that no volume has placed to the hosts on which others have written to its directories: its fellow
// replicas, a service that it shares them with, or the service that it was before a rename.
func (tb *Table) joinDirectories(v *Verdict, s *object.Service, t *object.Task) {
	if v.sites != nil || v.Wait != "" || !SharesOneCopy(s) || len(directoryMounts(t)) == 0 {
		return
	}

	var own, shared, left []site
	for _, b := range tb.All() {
		n, isMember := tb.members[b.Node]
		if !b.IsDirectory() || !isMember || !meets(t.Spec, n) || !slices.Contains(Directories(t, n), b.Volume) {
			continue
		}
		switch at := (site{n, b.Volume}); {
		case b.Service == s.Spec.Name:
			own = withSite(own, at)
		case !tb.mounted(b):
			left = withSite(left, at)
		case SharesOneCopy(tb.services[b.Service]):
			shared = withSite(shared, at)
		}
	}

	for _, sites := range [][]site{own, shared, left} {
		if v.sites == nil {
			v.sites = sites
		}
	}
	if len(v.sites) > 1 && own == nil {
		v.Wait = v.askWhich()
	}
}

func withSite(sites []site, at site) []site {
	if among(sites, at.Node) {
		return sites
	}
	return append(sites, at)
}

// Abandoned returns the bindings to directories that a switch of storage ends, because the new constraints of s exclude their host. was
// is the service before that, or nil.
func (tb *Table) Abandoned(was, s *object.Service) []*object.Binding {
	if was != nil && slices.Equal(constraintsOf(was), constraintsOf(s)) {
		return nil
	}
	return xslices.Filter(tb.All(), func(b *object.Binding) bool {
		if !b.IsDirectory() || b.Service != s.Spec.Name {
			return false
		}
		n, isMember := tb.members[b.Node]
		isMounted := slices.Contains(Directories(Example(s, b.Slot), tb.node(b)), b.Volume)
		isExcluded := !isMember || !meets(s.Spec.TaskTemplate, n)
		return isMounted && isExcluded
	})
}

// Abandon ends the bindings that Abandoned returns, and records them in s for a rollback. If s has a record for the same replica and
// directory, that one stays: it is from before a failed release.
func (tb *Table) Abandon(was, s *object.Service) {
	for _, b := range tb.Abandoned(was, s) {
		tb.drop(b)
		if !slices.ContainsFunc(s.Abandoned, func(earlier object.Binding) bool { return earlier.Key() == b.Key() }) {
			s.Abandoned = append(slices.Clip(s.Abandoned), *b)
		}
	}
}

// UndoAbandon binds the replicas of s to the directories that they had before a failed update. was is the service with that update, and
// s is the service after the rollback. Its constraints are not enough, because they may also allow the host of the failed update.
func (tb *Table) UndoAbandon(was, s *object.Service) {
	if slices.Equal(constraintsOf(was), constraintsOf(s)) { // the rollback undoes some later update
		return
	}
	for _, earlier := range was.Abandoned {
		if n, isMember := tb.members[earlier.Node]; isMember && !meets(s.Spec.TaskTemplate, n) {
			continue
		}
		if b := tb.find(earlier.Replica, earlier.Volume); b != nil {
			tb.drop(b)
		}
		earlier.Rev = 0
		tb.add(&earlier)
	}
	s.Abandoned = nil
}

func constraintsOf(s *object.Service) []string {
	if s.Spec.TaskTemplate.Placement == nil {
		return nil
	}
	return s.Spec.TaskTemplate.Placement.Constraints
}

// directoryHint says how a replica gets to another host than that of one of its directories.
func (tb *Table) directoryHint(s *object.Service, b *object.Binding) string {
	n := tb.node(b)
	copied := copiedDirectoryVolume(s, b.Volume, tb.given.Nodes)
	suitsOthers := slices.ContainsFunc(tb.given.Nodes, func(o object.Node) bool { return o.ID != n.ID && meets(s.Spec.TaskTemplate, o) })
	const fetch = "put its files on another host"
	bind := "`minictl service bind " + b.String() + " HOST`"

	switch {
	case copied != "" && n.Status.State != swarm.NodeStateReady:
		return "`minictl node evacuate " + b.Host + "` goes back to its copy"
	case copied != "":
		return fmt.Sprintf("stop the service, and run `minictl volume copy %s` and `minictl volume restore %[1]s --to HOST`", copied)
	case suitsOthers:
		return fetch + ", and run " + bind
	case s.Rules().InProject:
		mounted, _ := api.MountOf(s.Spec, b.Volume)
		return fmt.Sprintf("%s, change any constraint of your own, and run `minictl deploy --home HOST %s`", fetch, mounted.Flag())
	}
	return fetch + ", change the service's constraints, and run " + bind
}

// moveHint says what to do if the host of a replica's directory is up, but does not take the replica.
func (tb *Table) moveHint(s *object.Service, b *object.Binding) string {
	if n := tb.node(b); s.Rules().InProject && PinnedHost(s.Spec) != "" && PinnedHost(s.Spec) != n.Name() { // as after a restore
		return "`minictl deploy --home " + n.Name() + "` runs it there"
	}
	return "to run it elsewhere, " + tb.directoryHint(s, b)
}
