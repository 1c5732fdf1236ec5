package container

import (
	"errors"
	"testing"
)

func TestSplitPath(t *testing.T) {
	for in, want := range map[string][2]string{
		"web:/x": {"web", "/x"}, "web:": {"web", ""}, "/a:b": {"", "/a:b"}, "./a:b": {"", "./a:b"}, "../a:b": {"", "../a:b"}, "x": {"", "x"}, "-": {"", "-"},
		"web:/a:b": {"web", "/a:b"}, "": {"", ""},
	} {
		if c, p := splitPath(in); c != want[0] || p != want[1] {
			t.Errorf("%q: %q %q", in, c, p)
		}
	}
}

// docker's table of where a copy goes.
func TestPlace(t *testing.T) {
	for _, c := range []struct {
		what              string
		name              string
		folder            bool
		dest              string
		exists, destIsDir bool
		want              copyTarget
		err               error
	}{
		{"file to a new name", "a", false, "/d/b", false, false, copyTarget{"/d", "b"}, nil},
		{"file to a directory that is not there", "a", false, "/d/b/", false, false, copyTarget{}, errNoDir},
		{"file over a file", "a", false, "/d/b", true, false, copyTarget{"/d", "b"}, nil},
		{"file into a directory", "a", false, "/d/b", true, true, copyTarget{"/d/b", "a"}, nil},
		{"folder to a new name", "a", true, "/d/b", false, false, copyTarget{"/d", "b"}, nil},
		{"folder to a new name with a slash", "a", true, "/d/b/", false, false, copyTarget{"/d", "b"}, nil},
		{"folder over a file", "a", true, "/d/b", true, false, copyTarget{}, errCopyDir},
		{"folder into a directory", "a", true, "/d/b", true, true, copyTarget{"/d/b", "a"}, nil},
		{"content to a new name", ".", true, "/d/b", false, false, copyTarget{"/d", "b"}, nil},
		{"content into a directory", ".", true, "/d/b", true, true, copyTarget{"/d/b", "."}, nil},
		{"to the root", "a", true, "/", true, true, copyTarget{"/", "a"}, nil},
	} {
		got, err := place(c.name, c.folder, c.dest, c.exists, c.destIsDir)
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", c.what, got, err)
		}
	}
}
