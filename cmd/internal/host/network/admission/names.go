package admission

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// reserved holds the DNS names that only a service's replicas may publish. The names are normalized by fold.
type reserved struct {
	plain     map[string]map[string]bool // by network ID
	qualified map[string]bool            // NAME.NETWORK, which a plain name of that form would hide on any network
	beside    map[string][]string        // by network ID: all networks of the services on that network
}

// fold returns a name as the resolver compares it. Unlike the resolver it folds all of Unicode, which only reserves more.
func fold(name string) string { return strings.TrimRight(strings.ToLower(name), ".") }

// spellings returns the folded names that lead to a service with these names on a network: plain, and qualified.
func (f *facts) spellings(names []string, network string) (plain, qualified []string) {
	n := f.networks.get(network)
	for _, name := range slices.Concat(names, directory.TaskNames(names)) {
		plain = append(plain, fold(name))
		if n != nil {
			qualified = append(qualified, fold(fold(name)+"."+n.Name))
		}
	}
	return plain, qualified
}

// withContainerName adds the name that a service has chosen for its container.
func withContainerName(names []string, o object.Options) []string {
	if o.Name != "" {
		return append(names, o.Name)
	}
	return names
}

func (f *facts) reserveNames() reserved {
	out := reserved{map[string]map[string]bool{}, map[string]bool{}, map[string][]string{}}
	for _, s := range f.services.all {
		for _, on := range s.Spec.TaskTemplate.Networks {
			if out.plain[on.Target] == nil {
				out.plain[on.Target] = map[string]bool{}
			}

			plain, qualified := f.spellings(withContainerName(append([]string{s.Spec.Name}, on.Aliases...), s.Options), on.Target)
			for _, name := range plain {
				out.plain[on.Target][name] = true
			}
			for _, name := range qualified {
				out.qualified[name] = true
			}

			for _, other := range s.Spec.TaskTemplate.Networks {
				if !slices.Contains(out.beside[on.Target], other.Target) {
					out.beside[on.Target] = append(out.beside[on.Target], other.Target)
				}
			}
		}
	}
	return out
}

// has reports whether a folded name on a network would shadow a service's name. A replica on two networks resolves a
// name on the first network that has it, so the services of both networks count.
func (r reserved) has(network, name string) bool {
	return r.qualified[name] || slices.ContainsFunc(r.beside[network], func(id string) bool { return r.plain[id][name] })
}

// names returns a record's container name and DNS names, without the names that belong to other services and their
// tasks. t is the record's task, or nil.
func (v *validation) names(r cluster.Owned, t *object.Task) (name string, names []string, why string) {
	mustDrop := func(name string) bool {
		folded := fold(name)
		switch other := v.taskNamed(folded); {
		case other != nil && other.Node != string(r.Owner): // the name of another host's task
		case !v.reserved.has(v.key, folded):
			return false
		case v.answersTo(t, folded):
			return !t.Wanted() // a stopping task loses its service's names, which is no violation
		}

		why = fmt.Sprintf("the name %.255q belongs to a service", name)
		return true
	}

	name, names = r.Name, r.Names
	if slices.ContainsFunc(names, mustDrop) {
		names = slices.DeleteFunc(slices.Clone(names), mustDrop)
	}
	if mustDrop(name) {
		const shortIDLen = 12
		name = r.Container[:min(len(r.Container), shortIDLen)]
	}
	return name, names, why
}

// taskNamed returns the running task with a folded container name, or nil. The name may end in ".NETWORK".
func (f *facts) taskNamed(name string) *object.Task {
	const labels = 3 // SERVICE.PLACE.TASK

	if strings.Count(name, ".") < labels-1 {
		return nil
	}
	return f.running[strings.Join(strings.SplitN(name, ".", labels+1)[:labels], ".")]
}

// answersTo reports whether a folded name is one of a task's service. t may be nil.
func (f *facts) answersTo(t *object.Task, name string) bool {
	if t == nil {
		return false
	}

	for _, on := range t.Spec.Networks {
		plain, qualified := f.spellings(withContainerName(attachment(t, on.Target), t.Options), on.Target)
		if slices.Contains(plain, name) || slices.Contains(qualified, name) {
			return true
		}
	}
	return false
}
