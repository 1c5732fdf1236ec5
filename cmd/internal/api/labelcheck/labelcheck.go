// Package labelcheck finds the io.minictl.* labels that would have no effect: misspelt ones, and those on the wrong kind of object.
//
// Only what users ask for is checked. The cluster's own writes are not, so a stored mistake holds up no restart, rollback or restore.
package labelcheck

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// Mistake is a label that would have no effect.
type Mistake struct {
	Place      Place
	Key, Value string
	Text       string // what is wrong, and what to do instead
}

// Mistakes is a list of them, in a stable order.
type Mistakes []Mistake

// In returns the mistakes among the labels in one place.
func In(place Place, labels map[string]string) (mistakes Mistakes) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if text := describe(place, key, labels[key]); text != "" {
			mistakes = append(mistakes, Mistake{Place: place, Key: key, Value: labels[key], Text: text})
		}
	}
	return mistakes
}

// InNetwork returns the mistakes among a network's labels and driver options.
func InNetwork(labels, options map[string]string) Mistakes {
	return slices.Concat(In(Network, labels), In(NetworkOption, options))
}

// InMounts returns the mistakes among the labels of the volumes that mounts would create.
func InMounts(mounts []mount.Mount) (mistakes Mistakes) {
	for _, m := range mounts {
		if m.VolumeOptions != nil {
			mistakes = append(mistakes, In(Volume, m.VolumeOptions.Labels)...)
		}
	}
	return mistakes
}

// InService returns the mistakes among the labels of a service, its containers and its volumes.
func InService(spec swarm.ServiceSpec) Mistakes {
	container := spec.TaskTemplate.ContainerSpec
	if container == nil {
		return In(Service, spec.Labels)
	}
	return slices.Concat(InServiceLabels(spec.Labels, container.Labels), InMounts(container.Mounts))
}

// InServiceLabels returns the mistakes among the labels of a service and of its containers. A label may be on both, as it is when
// a file has one anchor for the two.
func InServiceLabels(service, container map[string]string) Mistakes {
	all := slices.Concat(In(Service, service), In(Container, container))
	return slices.DeleteFunc(all, func(m Mistake) bool {
		isMistakeIn := func(place Place) bool { return describe(place, m.Key, m.Value) != "" }
		return service[m.Key] == container[m.Key] && !(isMistakeIn(Service) && isMistakeIn(Container))
	})
}

// Without leaves out the mistakes that an object has already, so that they do not prevent other changes to it.
func (all Mistakes) Without(stored Mistakes) Mistakes {
	return slices.DeleteFunc(slices.Clone(all), func(m Mistake) bool { return slices.Contains(stored, m) })
}

// Err returns an error that describes all mistakes, or nil if there is none.
func (all Mistakes) Err() error {
	if len(all) == 0 {
		return nil
	}

	var texts []string
	for _, m := range all {
		texts = append(texts, m.Text)
	}
	return apierror.Invalid("%s", strings.Join(texts, "; "))
}

// describe returns Mistake.Text for a label, or "" if the label is right or is none of minictl's.
func describe(place Place, key, value string) string {
	if isSetByMinictl(key) {
		return ""
	}

	rule, isKnown := rules[key]
	switch {
	case !isKnown:
		return describeUnknown(key)
	case !slices.Contains(rule.places, place):
		return fmt.Sprintf("label %s belongs %s", key, advice[rule.places[0]])
	case value != "" && rule.values != nil && !slices.Contains(rule.values, value):
		return fmt.Sprintf("label %s: invalid value %.40q: use %s", key, value, strings.Join(rule.values, " or "))
	}
	return ""
}

// describeUnknown also recognizes a slip in the prefix, if the rest of the key is right.
func describeUnknown(key string) string {
	const longest = 40 // no known key is that long, and a comparison takes time

	var meant string
	if len(key) < longest {
		meant = typo.Nearest(key, slices.Sorted(maps.Keys(rules)))
	}
	switch {
	case meant != "":
		return fmt.Sprintf("unknown label %s: did you mean %s?", key, meant)
	case strings.HasPrefix(strings.ToLower(key), prefix):
		return fmt.Sprintf("unknown label %.80s: remove it, or give it a prefix other than %s", key, strings.TrimSuffix(prefix, "."))
	}
	return ""
}
