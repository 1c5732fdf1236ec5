package ownership

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Namesake describes the takeover of a stack by another project of the same name. The client recognises that, because it takes git
// and the folders of its machine.
//
// A release that changes nothing is the same project's, if it comes from another machine. On one machine, it comes from a second copy
// of the folder, which must not become the stack's source unnoticed.
func Namesake(d *planning.Deployment) []Taking {
	oldMachine, _, _ := strings.Cut(d.History.Source, ":")
	newMachine, _, _ := strings.Cut(d.Target.Release.Source, ":")
	if !d.Req.IsOtherProject || oldMachine != newMachine && !d.HasChanges() {
		return nil
	}
	advice := "give one of the projects another name"
	if d.Req.IsNamedAfterFolder {
		advice = "give each project a name of its own, in its compose file or with -p. " +
			"For a second checkout of the same project, add -p " + d.State.Name
	}
	text := fmt.Sprintf("%s is the project in %s, whose services and data this one would take over: %s",
		d.State.Name, d.History.Source, advice)
	return []Taking{{Owner: d.State.Name, Text: text}}
}

// Rename returns the lines of a refusal if the changing stack seems to be another under a new name, and would start without that
// stack's data. Volumes are named after their stack, so they do not follow by themselves.
//
// The refusal ends by itself once the data is under the new names.
func (c Cluster) Rename(change Change) []string {
	if change.IsPreview || slices.ContainsFunc(c.State.OwnSpecs(), hasVolume) {
		return nil
	}

	var candidates []formerStack
	for _, name := range c.otherStacks() {
		former := formerStack{name: name, isReplaced: c.takesPlaceOf(change, name), runs: len(c.specsOf(name)) > 0}
		if c.Stacks[name].Policy.IsPreview() || !former.isReplaced && !c.hasChangedName(change, name) {
			continue
		}
		if former.data = c.dataLeftBehind(change, name); len(former.data) > 0 {
			candidates = append(candidates, former)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	slices.SortStableFunc(candidates, compareLikelihood)
	return c.describeRename(change, candidates[0], candidates[1:])
}

func hasVolume(spec swarm.ServiceSpec) bool {
	return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, planning.IsVolumeMount)
}

// otherStacks returns the sorted names of the other stacks that have a record or services.
func (c Cluster) otherStacks() []string {
	names := slices.Collect(maps.Keys(c.Stacks))
	for _, spec := range c.specs() {
		names = append(names, stackOf(spec))
	}
	return xslices.Filter(xslices.SortedUnique(names), c.isOtherStack)
}

// formerStack is a stack that the changing one may have been.
type formerStack struct {
	name       string
	isReplaced bool // see takesPlaceOf
	runs       bool
	data       []leftData // the newest first
}

// compareLikelihood puts the stack first that was most likely renamed. The others may be its staging, or its names before that.
func compareLikelihood(a, b formerStack) int {
	trueFirst := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	return cmp.Or(trueFirst(a.isReplaced, b.isReplaced), trueFirst(a.runs, b.runs), b.data[0].bound.Compare(a.data[0].bound))
}

// hasChangedName reports whether the project was deployed as another stack, and whatever gave it that name now gives it the new one. A
// name from the command, from a variable or from another compose file is a second environment's.
func (c Cluster) hasChangedName(change Change, other string) bool {
	ours, theirs := change.Site, c.Stacks[other].StackSite
	if ours.NamedIn == api.NamedInCommand || theirs.NamedIn == api.NamedInCommand || ours.Source == "" {
		return false
	}
	involvesDotEnv := ours.NamedIn == api.NamedInDotEnv || theirs.NamedIn == api.NamedInDotEnv
	if ours.NamedIn != theirs.NamedIn && theirs.NamedIn != "" && !involvesDotEnv {
		return false
	}
	if slices.Contains(change.MovedStacks, other) {
		return true
	}

	// Each checkout has a folder and a .env of its own, so two that differ in those run side by side.
	isNamedByCheckout := change.IsNamedAfterFolder || ours.NamedIn == api.NamedInDotEnv
	return c.isSameProject(change, other) && (!isNamedByCheckout || ours.Source == theirs.Source)
}

// takesPlaceOf reports whether a change wants what only one instance of a project can have, and another stack has: a route, also one
// that the stack had until its removal, or a port or container name of the same project's. That tells a rename with -p from staging.
func (c Cluster) takesPlaceOf(change Change, other string) bool {
	isSame, isKnown := change.Site.Repository.SharesHistory(c.Stacks[other].Repository)
	if isKnown && !isSame && change.Site.Source != c.Stacks[other].Source {
		return false // a stranger that wants the route must not be told to take the stack down and copy its data
	}

	theirRoutes := slices.Clone(c.Stacks[other].Routes)
	for _, spec := range c.specsOf(other) {
		for _, route := range routing.Of(spec) {
			theirRoutes = append(theirRoutes, route.Name())
		}
	}

	isRelated := c.isSameProject(change, other) || slices.Contains(change.MovedStacks, other)
	for _, wanted := range change.Services {
		takesRoute := slices.ContainsFunc(routing.Of(wanted), func(r api.Route) bool { return slices.Contains(theirRoutes, r.Name()) })
		clashes := slices.ContainsFunc(c.specsOf(other), func(theirs swarm.ServiceSpec) bool { return planning.Clashes(theirs, wanted) })
		if takesRoute || isRelated && clashes {
			return true
		}
	}
	return false
}

// leftData is a volume or a host's path of a former stack, which the changing stack would start without.
type leftData struct {
	source, host string
	bound        time.Time
	isPath       bool
	successor    string // the volume that takes its place, if that is certain
}

// dataLeftBehind returns the data of another stack whose counterpart in the changing stack would be empty, the newest first.
func (c Cluster) dataLeftBehind(change Change, other string) (left []leftData) {
	bindings := c.volumesNamedAfter(other)
	if !slices.Contains(change.MovedStacks, other) { // a folder takes its files along
		bindings = append(bindings, xslices.Filter(c.Bindings, func(b *object.Binding) bool {
			return b.IsDirectory() && b.Used && c.stackOfService(b.Service) == other
		})...)
	}
	slices.SortFunc(bindings, func(a, b *object.Binding) int {
		return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.Key(), b.Key()))
	})

	for _, b := range bindings {
		successor, isLeft := c.successorOf(change, other, b, bindings)
		data := leftData{source: b.Volume, host: c.hostname(b), bound: b.Created, isPath: b.IsDirectory(), successor: successor}
		// Several replicas may be bound to one volume, and an anonymous volume may have older generations.
		isListed := slices.ContainsFunc(left, func(listed leftData) bool {
			return listed.host == data.host && (listed.source == data.source || successor != "" && listed.successor == successor)
		})
		if isLeft && !isListed {
			left = append(left, data)
		}
	}
	return left
}

// successorOf returns the changing stack's volume that should have the data of another stack's binding, if that is certain. isLeft is
// false if the data is there already, or is not needed. all are the bindings of that stack.
func (c Cluster) successorOf(change Change, other string, b *object.Binding, all []*object.Binding) (successor string, isLeft bool) {
	if mountsVolume(change.Services, b.Volume) {
		// The same path has other files on another host, and a new stack need not have the old one's home.
		return "", b.IsDirectory() && !c.hasUsedPath(b.Volume) && slices.ContainsFunc(change.Services, func(spec swarm.ServiceSpec) bool {
			host := volumebinding.PinnedHost(spec)
			return mountsVolume([]swarm.ServiceSpec{spec}, b.Volume) && host != "" && host != c.hostname(b)
		})
	}
	renamed := func(name string) string { return strings.Replace(name, other, c.State.Name, 1) }
	// The advice copies only what a replica is bound to. Other hosts may have a stray volume of the old name.
	var boundHosts []string
	for _, old := range all {
		if old.Volume == b.Volume {
			boundHosts = xslices.AppendUnique(boundHosts, []string{old.Node})
		}
	}
	isMissing := func(name string) bool { return len(c.hostsWithVolume(name)) < len(boundHosts) }

	if name := renamed(b.Volume); !b.IsDirectory() && mountsVolume(change.Services, name) {
		return name, isMissing(name) && !mountsElsewhere(change.Services, name)
	}
	service := xslices.Find(change.Services, func(spec *swarm.ServiceSpec) bool { return spec.Name == renamed(b.Service) })
	if service == nil {
		return "", false
	}
	if api.IsAnonymousVolumeOf(b.Service, b.Volume) { // a draft of the release lacks those of the image
		name := withoutGeneration(renamed(b.Volume))
		return name, isMissing(name)
	}

	// The files have changed too. The data matters if the service gets other storage that nothing fills.
	return "", slices.ContainsFunc(service.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		hasPredecessor := slices.ContainsFunc(all, func(old *object.Binding) bool {
			return old.Volume == m.Source || !old.IsDirectory() && renamed(old.Volume) == m.Source
		})
		isFilled := len(c.hostsWithVolume(m.Source)) > 0 || c.hasUsedPath(m.Source)
		return writesData(m) && !storage.Place{Mount: m}.IsAnonymous() && !hasPredecessor && !isFilled
	})
}

// hasUsedPath reports whether the changing stack has kept data at a host's path, as before its removal.
func (c Cluster) hasUsedPath(path string) bool {
	return slices.ContainsFunc(c.Bindings, func(b *object.Binding) bool {
		return b.IsDirectory() && b.Used && b.Volume == path && c.stackOfService(b.Service) == c.State.Name
	})
}

// mountsElsewhere reports whether a volume only stands for a directory, a disk or a file server, whose data does not depend on its name.
func mountsElsewhere(specs []swarm.ServiceSpec, name string) bool {
	return slices.ContainsFunc(specs, func(spec swarm.ServiceSpec) bool {
		return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
			return m.Source == name && !storage.Place{Mount: m}.IsPlainVolume()
		})
	})
}

// withoutGeneration turns an anonymous volume's BASE.GENERATION.SLOT into BASE.SLOT, which a new stack begins with.
func withoutGeneration(name string) string {
	rest, slot, _ := cutLast(name)
	if base, generation, isFound := cutLast(rest); isFound && !strings.ContainsAny(generation, "_-") {
		return base + "." + slot
	}
	return name
}

// cutLast cuts a name around its last dot.
func cutLast(name string) (before, after string, isFound bool) {
	i := strings.LastIndexByte(name, '.')
	return name[:max(i, 0)], name[i+1:], i >= 0
}

func (c Cluster) hostname(b *object.Binding) string {
	return cmp.Or(c.State.Node(b.Node).Description.Hostname, b.Host)
}

// usersOf returns the names that the removal of another stack needs, because they use its services.
func (c Cluster) usersOf(stack string) []string {
	state := *c.State
	state.Name = stack
	users := state.Users()
	names, _ := users.OfRemoved(users.Used())
	return names
}

// commandsForSettings returns the commands that give the changing stack what belongs to a former stack's name.
func (c Cluster) commandsForSettings(old string) (commands []string) {
	name, policy := c.State.Name, c.Stacks[old].Policy
	for _, n := range c.State.Networks {
		if slices.Contains(n.Hubs, old) {
			commands = append(commands, fmt.Sprintf("minictl network update --hub %s --hub-rm %s %s", name, old, n.Spec.Name))
		}
	}
	if policy.Limits.IsSet() {
		commands = append(commands, "minictl stack limit "+name+" "+policy.Limits.Flags())
	}
	if policy.Protected {
		commands = append(commands, "minictl stack protect "+name)
	}
	return commands
}

// describeRename returns the lines of the refusal, with the commands that take the data along.
func (c Cluster) describeRename(change Change, former formerStack, others []formerStack) []string {
	old, name := former.name, c.State.Name
	var places, commands []string
	if c.Stacks[old].HasVariables && !c.Stacks[name].HasVariables {
		commands = append(commands, fmt.Sprintf("minictl env get -p %s | minictl env import -p %s -", old, name))
	}
	users := c.usersOf(old)
	if former.runs {
		// If down were refused, the next commands would copy data that still changes.
		down := "minictl compose -p " + old + " down --remove-orphans"
		confirmed := users
		if c.Stacks[old].Policy.Protected {
			confirmed = append([]string{old}, users...)
		}
		if len(confirmed) > 0 {
			down += " --confirm " + strings.Join(confirmed, ",")
		}
		commands = append(commands, down)
	}

	for _, data := range former.data {
		if data.isPath {
			places = append(places, data.source+" on "+data.host)
			commands = append(commands, fmt.Sprintf("# mount %s and deploy with --home %s, or copy its files and add --confirm %s",
				data.source, data.host, name))
			continue
		}
		places = append(places, "volume "+data.source+" on "+data.host)
		command := fmt.Sprintf("minictl --node %s volume export %s | minictl --node %[1]s volume import %[3]s",
			data.host, data.source, cmp.Or(data.successor, "VOLUME"))
		if data.successor == "" {
			command = "# with the volume that takes its place: " + command
		}
		commands = append(commands, command)
	}

	lines := []string{
		fmt.Sprintf("this looks like a rename of %s, and %s would start without the data in %s", old, name, strings.Join(places, ", ")),
		"to take the data along, run these commands, and then deploy again:",
	}
	for _, command := range commands {
		lines = append(lines, "    "+command)
	}
	if len(users) > 0 {
		lines = append(lines, fmt.Sprintf("%s is used by %s: its services are gone meanwhile, and their full names will begin with %s_",
			old, strings.Join(users, ", "), name))
	}
	for _, ref := range change.Declared {
		if c.State.OwnerOf(ref) == old {
			lines = append(lines, fmt.Sprintf("that deploy takes over %s %s, so add --confirm %s", ref.Kind, ref.Name, old))
		}
	}
	if settings := c.commandsForSettings(old); len(settings) > 0 {
		lines = append(lines, "after that deploy, take the settings along too:")
		for _, command := range settings {
			lines = append(lines, "    "+command)
		}
	}
	for _, other := range others {
		lines = append(lines, fmt.Sprintf("if it is %s that you have renamed, take that stack and its volumes instead", other.name))
	}
	return append(lines, "to go on as "+old+", give the project that name again. For a second, empty instance, add --confirm "+name)
}
