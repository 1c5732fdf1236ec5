package wireformat

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// Spec has what the source does not say by itself. It names a type by its package below the module or cmd/internal, as in
// services/object.Task.
type Spec struct {
	// Entries has the types of the stored kinds and of the messages outside calls, by a title such as "key task/". A value lists
	// types, separated by spaces. A word without a dot, such as "text", stands for itself.
	Entries map[string]string
	// Unshared lists the folders and the types whose JSON no other daemon reads. A folder's calls count nevertheless.
	Unshared []string
	// Skipped lists the folders that are not read at all.
	Skipped []string
}

// Description is the protocol as the source has it.
type Description struct {
	// Text has a line for each call, stream and entry, followed by the fields of all their structs.
	Text string
	// Digest covers the same, except for the names of Go's types.
	Digest string
}

// describer collects a Description.
type describer struct {
	fset   *token.FileSet
	shapes shapes
	// lines and namelessLines have the shapes of each call, stream and entry, by its title.
	lines, namelessLines map[string]string
	errs                 []error
}

// Describe reads the package in the working directory, with the packages that it imports. It finds the calls and streams by
// itself. It fails if the code encodes a struct that is neither a part of the description, nor Unshared.
func Describe(spec Spec) (Description, error) {
	d := &describer{
		fset: token.NewFileSet(), shapes: shapes{structs: map[string]*types.Named{}},
		lines: map[string]string{}, namelessLines: map[string]string{},
	}
	packages, err := load(d.fset, func(name string) bool { return !isBelow(name, spec.Skipped) })
	if err != nil {
		return Description{}, err
	}

	d.addCalls(packages)
	d.addEntries(packages, spec.Entries)
	d.checkEncodedStructs(packages, spec.Unshared)

	var text strings.Builder
	digest := sha256.New()
	for _, title := range slices.Sorted(maps.Keys(d.lines)) {
		fmt.Fprintf(&text, "%s: %s\n", title, d.lines[title])
		fmt.Fprintf(digest, "%s: %s\n", title, d.namelessLines[title])
	}
	slices.SortFunc(d.errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return Description{Text: text.String() + d.shapes.definitions(), Digest: fmt.Sprintf("%x", digest.Sum(nil)[:8])}, errors.Join(d.errs...)
}

func (d *describer) addCalls(packages []*sourcePackage) {
	for _, p := range packages {
		for _, call := range p.declarations() {
			var named, unnamed []string
			for _, t := range call.types {
				named = append(named, d.shapes.named(t))
				unnamed = append(unnamed, nameless(t))
			}

			switch {
			case call.title == "":
				d.errs = append(d.errs, fmt.Errorf("%s: the name of this call is unknown: make it of constants", d.fset.Position(call.pos)))
			case d.lines[call.title] != "":
				d.errs = append(d.errs, fmt.Errorf("%s: the %s is declared twice", d.fset.Position(call.pos), call.title))
			}
			d.lines[call.title] = strings.Join(named, " -> ")
			d.namelessLines[call.title] = strings.Join(unnamed, " -> ")
		}
	}
}

func (d *describer) addEntries(packages []*sourcePackage, entries map[string]string) {
	declared := map[string]types.Type{}
	for _, p := range packages {
		for _, object := range p.info.Defs {
			if name, ok := object.(*types.TypeName); ok && name.Parent() == name.Pkg().Scope() {
				declared[p.name+"."+name.Name()] = name.Type()
			}
		}
	}

	for title, words := range entries {
		named, unnamed := strings.Fields(words), strings.Fields(words)
		for i, word := range named {
			name := strings.TrimPrefix(word, "[]")
			switch t := declared[name]; {
			case t != nil:
				if name != word {
					t = types.NewSlice(t)
				}
				named[i] = d.shapes.named(t)
				unnamed[i] = nameless(t)
			case strings.Contains(word, "."):
				d.errs = append(d.errs, fmt.Errorf("%s: there is no type %s: correct that entry", title, name))
			}
		}
		d.lines[title] = strings.Join(named, ", ")
		d.namelessLines[title] = strings.Join(unnamed, ", ")
	}
}

// checkEncodedStructs keeps a new message, or a new value under a known key, from going unnoticed.
func (d *describer) checkEncodedStructs(packages []*sourcePackage, unshared []string) {
	covered := map[string]bool{}
	for _, named := range d.shapes.structs {
		addWithEmbedded(covered, named)
	}

	for _, p := range packages {
		if isBelow(p.name, unshared) {
			continue
		}
		for pos, named := range p.encodedStructs() {
			if !covered[nameless(named)] && !slices.Contains(unshared, nameOf(named)) {
				d.errs = append(d.errs, fmt.Errorf("%s: %s is encoded here: give it an entry, or list it as unshared", d.fset.Position(pos), nameOf(named)))
			}
		}
	}
}

// addWithEmbedded adds the nameless shapes of a struct, and of the structs that it embeds, to a set.
func addWithEmbedded(set map[string]bool, t types.Type) {
	s, isStruct := t.Underlying().(*types.Struct)
	if !isStruct {
		return
	}
	set[nameless(t)] = true
	for f := range s.Fields() {
		if f.Embedded() {
			addWithEmbedded(set, withoutPointer(f.Type()))
		}
	}
}

func isOwn(t *types.Named) bool { return strings.HasPrefix(t.Obj().Pkg().Path(), module) }

func isBelow(name string, folders []string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(name+"/", folder+"/") })
}
