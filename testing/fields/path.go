package fields

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// path leads from a request to one of its fields.
type path []step

type step struct {
	name string
	rule Rule
}

func (p path) String() string {
	var names []string
	for _, s := range p {
		names = append(names, s.name)
	}
	return strings.Join(names, ".")
}

// fields returns the paths of all fields below a type, and notes which rules apply.
func (rs Rules) fields(typ reflect.Type, above path, used map[string]bool) (all []path) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct {
		return nil
	}

	for f := range typ.Fields() {
		if !f.IsExported() {
			continue
		}
		p := append(slices.Clone(above), step{name: f.Name})
		rule := rs.find(p, used)
		p[len(p)-1].rule = rule

		var below []path
		if rule == (Rule{With: rule.With}) {
			below = rs.fields(f.Type, p, used)
		}
		if len(below) == 0 {
			below = []path{p}
		}
		all = append(all, below...)
	}
	return all
}

func (rs Rules) find(p path, used map[string]bool) Rule {
	for i := range p {
		if rule, ok := rs[p[i:].String()]; ok {
			used[p[i:].String()] = true
			return rule
		}
	}
	return Rule{}
}

// build makes v a request that has everything on the way to the field and, if set is true, a value in it.
func (p path) build(v reflect.Value, base string, set bool) error {
	if err := decode(base, v); err != nil {
		return err
	}
	for _, s := range p {
		v = enter(v)
		if err := decode(s.rule.With, v); err != nil {
			return err
		}
		v = v.FieldByName(s.name)
	}

	switch value := p[len(p)-1].rule.Value; {
	case !set:
	case value != "":
		return decode(value, v)
	default:
		Fill(v)
	}
	return nil
}

func decode(text string, v reflect.Value) error {
	if text == "" {
		return nil
	}
	return json.Unmarshal([]byte(text), v.Addr().Interface())
}

// enter returns what a pointer refers to or a slice starts with, and makes it if necessary.
func enter(v reflect.Value) reflect.Value {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return enter(v.Elem())
	case reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		return enter(v.Index(0))
	}
	return v
}

// Fill sets v to a value that is neither zero nor a usual default.
func Fill(v reflect.Value) {
	switch v = enter(v); {
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.7")))
	case v.Type() == reflect.TypeFor[netip.Prefix]():
		v.Set(reflect.ValueOf(netip.MustParsePrefix("10.7.0.0/16")))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(7 * time.Second))
	case v.Kind() == reflect.String:
		v.SetString("xx")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		Fill(key)
		Fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				Fill(field)
			}
		}
	}
}
