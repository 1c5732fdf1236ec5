package kinds

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// Object is something that a user has put into the store, such as a service or a global network.
type Object struct {
	Noun, ID, Name string
	Ingress        bool   // it is the network for published ports, which is created on demand
	Edge           bool   // it is the HTTP proxies' network, which exists only while services have routes
	Removal        string // the command that removes the object %s; empty: `minictl NOUN rm`
}

// Object describes one of the kind's pairs. Its name is the JSON field "name" or "spec.name", or else its ID.
func (k Kind) Object(p store.Pair) Object {
	var v struct {
		Name    string
		Ingress bool
		Edge    bool
		Spec    struct{ Name string }
	}
	_ = json.Unmarshal(p.Value, &v) // a damaged object goes by its ID

	id := strings.TrimPrefix(p.Key, k.Key)
	return Object{Noun: k.Noun, ID: id, Name: cmp.Or(v.Name, v.Spec.Name, id), Ingress: v.Ingress, Edge: v.Edge, Removal: k.Removal}
}

// Contents returns the objects in the local store that must not be discarded with it (Leave is Kept). They come in an
// order in which they can be removed: the reverse of the table, in which a kind follows those that it refers to.
func (t Table) Contents(ctx context.Context, s store.Store) (out []Object, err error) {
	for _, k := range slices.Backward(t) {
		if k.Leave != Kept {
			continue
		}

		pairs, _, err := s.Range(ctx, k.Key, false)
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", k.plural(), err)
		}
		for _, p := range pairs {
			if o := k.Object(p); !o.Edge { // no user can remove it
				out = append(out, o)
			}
		}
	}
	return out, nil
}

// Describe returns the objects' kinds, such as "services and secrets", and the commands that remove them.
func Describe(objects []Object) (what, commands string) {
	names := map[string][]string{}
	for _, o := range objects {
		names[o.Noun] = append(names[o.Noun], o.Name)
	}

	var nouns, lines []string
	for _, o := range objects {
		if list := names[o.Noun]; len(list) > 0 {
			slices.Sort(list)
			nouns = append(nouns, o.Noun+"s")
			lines = append(lines, o.removals(list)...)
			delete(names, o.Noun)
		}
	}
	// Turn every "and" but the last into a comma.
	return strings.Replace(strings.Join(nouns, " and "), " and ", ", ", len(nouns)-2), strings.Join(lines, "; ")
}

// removals returns the commands that remove the named objects of o's kind.
func (o Object) removals(names []string) (commands []string) {
	if o.Removal == "" {
		return []string{"minictl " + o.Noun + " rm " + strings.Join(names, " ")}
	}
	for _, name := range names {
		commands = append(commands, fmt.Sprintf(o.Removal, name))
	}
	return commands
}

// CheckEmpty fails if a host's own store holds anything that would be lost with it.
func (t Table) CheckEmpty(ctx context.Context, s store.Store) error {
	objects, err := t.Contents(ctx, s)
	if err != nil || len(objects) == 0 {
		return err
	}

	what, commands := Describe(objects)
	return fmt.Errorf("this host has %s of its own, which would be lost: run `%s` first: %w", what, commands, errdefs.ErrFailedPrecondition)
}
