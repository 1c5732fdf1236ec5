package wireformat

import (
	"fmt"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// shapes writes the JSON shapes of types, and collects the named structs that it comes across.
type shapes struct {
	structs map[string]*types.Named // by nameOf
}

// field is a member of a JSON object.
type field struct {
	options string // of its tag, such as ",omitempty"
	typ     types.Type
}

// named returns a type's shape for people: a named struct appears as its name.
func (s *shapes) named(t types.Type) string {
	return shape(t, func(named *types.Named) string {
		if name := nameOf(named); s.structs[name] == nil {
			s.structs[name] = named
			s.named(named.Underlying())
		}
		return nameOf(named)
	})
}

// definitions returns the fields of the collected structs.
func (s *shapes) definitions() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.structs)) {
		fmt.Fprintf(&text, "\n%s\n", name)
		fields := fieldsOf(s.structs[name].Underlying().(*types.Struct))
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			fmt.Fprintf(&text, "\t%s%s %s\n", key, fields[key].options, s.named(fields[key].typ))
		}
	}
	return text.String()
}

// nameless returns a type's shape without the names of structs, so that it stays the same when a type is renamed or moved. enclosing
// has the structs that the type is a part of.
func nameless(t types.Type, enclosing ...string) string {
	return shape(t, func(named *types.Named) string {
		if i := slices.Index(enclosing, nameOf(named)); i >= 0 {
			return fmt.Sprintf("outer%d", len(enclosing)-i)
		}
		return nameless(named.Underlying(), append(slices.Clip(enclosing), nameOf(named))...)
	})
}

// shape returns what encoding/json makes of a type. ofStruct does so for the named structs.
func shape(t types.Type, ofStruct func(*types.Named) string) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if encodesItself(t) {
			return nameOf(t)
		}
		if _, isStruct := t.Underlying().(*types.Struct); isStruct {
			return ofStruct(t)
		}
		return shape(t.Underlying(), ofStruct)
	case *types.Pointer:
		return "*" + shape(t.Elem(), ofStruct)
	case *types.Slice:
		return "[]" + shape(t.Elem(), ofStruct)
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), shape(t.Elem(), ofStruct))
	case *types.Map:
		return "map[" + shape(t.Key(), ofStruct) + "]" + shape(t.Elem(), ofStruct)
	case *types.Struct:
		fields := fieldsOf(t)
		var members []string
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			members = append(members, key+fields[key].options+" "+shape(fields[key].typ, ofStruct))
		}
		return "{" + strings.Join(members, "; ") + "}"
	case *types.Basic:
		return types.Typ[t.Kind()].Name()
	}
	return "any"
}

// encodesItself reports whether a type of another module has its own encoding, as time.Time has. This module's methods of that kind
// encode a struct, which Describe requires to be listed.
func encodesItself(t *types.Named) bool {
	return slices.ContainsFunc([]string{"MarshalJSON", "MarshalText"}, func(name string) bool {
		method, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
		return method != nil && !strings.HasPrefix(method.Pkg().Path(), module)
	})
}

// fieldsOf returns the members of a struct's JSON object, by their keys.
func fieldsOf(s *types.Struct) map[string]field {
	own, all := map[string]field{}, map[string]field{}
	for i := range s.NumFields() {
		f, tag := s.Field(i), reflect.StructTag(s.Tag(i)).Get("json")
		key, _, _ := strings.Cut(tag, ",")
		embedded, isStruct := withoutPointer(f.Type()).Underlying().(*types.Struct)
		switch {
		case tag == "-":
		case f.Embedded() && isStruct && key == "":
			maps.Copy(all, fieldsOf(embedded))
		case f.Exported() && key == "":
			own[f.Name()] = field{tag, f.Type()}
		case f.Exported():
			own[key] = field{tag[len(key):], f.Type()}
		}
	}
	maps.Copy(all, own)
	return all
}

func withoutPointer(t types.Type) types.Type {
	if pointer, ok := types.Unalias(t).(*types.Pointer); ok {
		return pointer.Elem()
	}
	return t
}
