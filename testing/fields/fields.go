// Package fields checks that no field of an API request is silently ignored. Each field must either be honoured and
// covered by a test, or be rejected. A field added by a newer API version fails the check until it is classified.
package fields

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
)

// Walk checks the fields of a set of types.
type Walk struct {
	t     *testing.T
	known map[string]string
	texts map[string]string
}

// New starts a Walk. known maps each honoured field, such as "Config.User", to WHERE:TEXT, and TEXT must occur in a
// test file in the directory where[WHERE]. A value without a known WHERE is a free-form justification.
func New(t *testing.T, known, where map[string]string) *Walk {
	t.Helper()
	w := &Walk{t: t, known: known, texts: map[string]string{}}
	for name, dir := range where {
		files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if filepath.Base(f) == "fields_test.go" {
				continue
			}
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			w.texts[name] += string(b)
		}
	}
	return w
}

// Each checks all fields of a type except skip. For a field that is not known, it calls refused with a pointer to a
// value that has only that field set, and expects a rejection.
func (w *Walk) Each(of any, refused func(set any) error, skip ...string) {
	w.t.Helper()
	typ := reflect.TypeOf(of)
	for i := range typ.NumField() {
		f := typ.Field(i)
		if slices.Contains(skip, f.Name) {
			continue
		}

		name := typ.Name() + "." + f.Name
		test, ok := w.known[name]
		delete(w.known, name)
		if ok {
			where, text, found := strings.Cut(test, ":")
			if found && w.texts[where] != "" && !strings.Contains(w.texts[where], text) {
				w.t.Errorf("%s: no test in %s says %q", name, where, text)
			}
			continue
		}

		p := reflect.New(typ)
		Fill(p.Elem().Field(i))
		if err := refused(p.Interface()); !errdefs.IsNotImplemented(err) && !errdefs.IsInvalidArgument(err) {
			w.t.Errorf("%s is neither honoured nor refused: %v", name, err)
		}
	}
}

// Done reports the known fields that no type has.
func (w *Walk) Done() {
	w.t.Helper()
	for name := range w.known {
		w.t.Errorf("%s is in the list and not in the API", name)
	}
}

// Fill sets v to a nonzero value.
func Fill(v reflect.Value) {
	switch v.Interface().(type) { // types with only unexported fields
	case netip.Addr:
		v.Set(reflect.ValueOf(netip.MustParseAddr("2001:db8::1")))
		return
	case netip.Prefix:
		v.Set(reflect.ValueOf(netip.MustParsePrefix("2001:db8::/64")))
		return
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		Fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		Fill(v.Index(0))
	case reflect.Array:
		Fill(v.Index(0))
	case reflect.Map:
		k, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		Fill(k)
		Fill(e)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(k, e)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				Fill(v.Field(i))
			}
		}
	}
}
