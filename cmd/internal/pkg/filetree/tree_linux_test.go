package filetree

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/testing/seeds"
)

func file(text string) Entry { return Entry{Mode: 0o644, Data: []byte(text)} }

func randomTree(r *rand.Rand) Tree {
	entries := []Entry{
		file(""), file("one"), {Mode: 0o755, Data: []byte("one")}, file("another"),
		{Mode: fs.ModeDir | 0o755}, {Mode: fs.ModeDir | 0o755}, {Mode: fs.ModeSymlink, Data: []byte("../outside")},
	}
	tree := Tree{}
	for _, name := range []string{"a", "a.b", "a/a", "a/b", "a/a/a"} {
		hasParent := path.Dir(name) == "." || tree[path.Dir(name)].Mode.IsDir()
		if hasParent && r.IntN(5) > 0 {
			tree[name] = entries[r.IntN(len(entries))]
		}
	}
	return tree
}

func TestAnyTreeCanFollowAnyOther(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()

	r := rand.New(rand.NewPCG(seeds.First(t), 0))
	current := Tree{}
	for range 500 {
		change := Change{From: current, To: randomTree(r)}
		if err := change.Apply(t.Context(), root); err != nil {
			t.Fatalf("%v: %v", change, err)
		}
		current, err = Read(root)
		if err != nil || !(Change{From: current, To: change.To}).IsEmpty() {
			t.Fatalf("%v has left %v (%v)", change, current, err)
		}
	}
}

func TestInterruptedChange(t *testing.T) {
	change := Change{
		From: Tree{"kept": file("same"), "edited": file("old"), "removed": file("old")},
		To:   Tree{"kept": file("same"), "edited": file("new"), "added": file("new")},
	}
	for _, tree := range []Tree{change.From, change.To, {"kept": file("same"), "edited": file("n"), "added": file("")}} {
		if !change.CanLeave(tree) {
			t.Errorf("%v counts as written", tree)
		}
	}
	for _, tree := range []Tree{{}, {"kept": file("sa")}, {"kept": file("same"), "edited": file("own")}, {"kept": file("same"), "own": file("")}} {
		if change.CanLeave(tree) {
			t.Errorf("%v does not count as written", tree)
		}
	}
}

func FuzzFromArchive(f *testing.F) {
	for _, name := range []string{"a", "../a", "..", "/a", "/", "link/a", "link", "./"} {
		var plain bytes.Buffer
		archive := tar.NewWriter(&plain)
		_ = archive.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "/"})
		_ = archive.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeDir})
		f.Add(plain.Bytes())
	}
	f.Fuzz(func(t *testing.T, plain []byte) {
		var packed bytes.Buffer
		zip, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression)
		_, _ = zip.Write(plain)
		_ = zip.Close()

		tree, _ := FromArchive(packed.Bytes())
		for name := range tree {
			if !filepath.IsLocal(name) || tree[path.Dir(name)].Mode.Type() == fs.ModeSymlink {
				t.Errorf("%q leads out of the tree", name)
			}
		}
	})
}
