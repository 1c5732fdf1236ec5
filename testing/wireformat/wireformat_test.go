package wireformat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

func TestOnlyAnUnreleasedProtocolChanges(t *testing.T) {
	const golden = "Protocol 8, begun after release 0.4.0\nDigest aa\n\ncall x: a.T\n"
	same, renamed, changed := Description{"call x: a.T\n", "aa"}, Description{"call x: b.T\n", "aa"}, Description{"call y: a.T\n", "bb"}
	for name, c := range map[string]struct {
		source         Source
		header, advice string // no header: the update is refused
	}{
		"unchanged":             {Source{8, "0.4.0", same}, "Protocol 8, begun after release 0.4.0", ""},
		"released":              {Source{8, "0.5.0", same}, "Protocol 8, begun after release 0.4.0", ""},
		"changed":               {Source{8, "0.4.0", changed}, "Protocol 8, begun after release 0.4.0", `line 4 was "call x: a.T"`},
		"released, and renamed": {Source{8, "0.5.0", renamed}, "Protocol 8, begun after release 0.4.0", "so run this test with -update"},
		"released, and changed": {Source{8, "0.5.0", changed}, "", "raise protocol.Number"},
		"raised":                {Source{9, "0.5.0", changed}, "Protocol 9, begun after release 0.5.0", "so run this test with -update"},
		"lowered":               {Source{7, "0.4.0", same}, "", "gone back"},
	} {
		err := Compare(golden, c.source)
		if (err == nil) != (c.advice == "") || err != nil && !strings.Contains(err.Error(), c.advice) {
			t.Errorf("%s: Compare: %v, want %q", name, err, c.advice)
		}

		updated, err := Update(golden, c.source)
		if header, _, _ := strings.Cut(updated, "\n"); header != c.header || (err != nil) != (c.header == "") {
			t.Errorf("%s: Update: %q, %v", name, updated, err)
		}
		if err == nil && Compare(updated, c.source) != nil {
			t.Errorf("%s: the updated file is out of date", name)
		}
	}
}

func TestShapeFollowsJSON(t *testing.T) {
	const source = `package p
		type ID string
		type base struct{ Shared, Shadowed int }
		type T struct {
			*base
			Shadowed bool
			Name     ID       'json:"name,omitempty"'
			Skipped  int      'json:"-"'
			hidden   int
			Parts    map[ID]T 'json:",omitzero"'
			Data     []byte
		}`
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "p.go", strings.ReplaceAll(source, "'", "`"), 0)
	if err != nil {
		t.Fatal(err)
	}
	p, err := new(types.Config).Check("p", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}

	want := "{Data []uint8; Parts,omitzero map[string]outer1; Shadowed bool; Shared int; name,omitempty string}"
	if got := nameless(p.Scope().Lookup("T").Type()); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}
