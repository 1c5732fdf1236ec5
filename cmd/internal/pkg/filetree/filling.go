package filetree

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"strings"

	"github.com/minictl/minictl/runtime/volume/manifest"
)

// This file has what clients and hosts must agree on to compute a manifest.Filling.

// PartOf returns the part that a file belongs to.
func PartOf(name string, depth int) string {
	levels := strings.Split(name, "/")
	return cmp.Or(path.Join(levels[:min(max(depth, 0), len(levels))]...), ".")
}

// WriteSumHeader writes what precedes a file's content in the hashes of manifest.Sums.
func WriteSumHeader(w io.Writer, name string, size int64, mode fs.FileMode) {
	fmt.Fprintf(w, "%q %d %o\n", name, size, mode&(fs.ModeSymlink|0o100))
}

// Matches reports whether a volume that holds t is as it was filled.
func (t Tree) Matches(f manifest.Filling) bool {
	_, wasOneFile := f.Parts["."]
	if files := t.Files(); wasOneFile && len(files) == 1 {
		t = Tree{".": t[files[0]]}
	}

	parts := map[string][]string{}
	for _, name := range t.Files() {
		part := PartOf(name, f.Depth)
		parts[part] = append(parts[part], name)
	}
	return maps.EqualFunc(f.Parts, parts, func(sums manifest.Sums, names []string) bool {
		// Windows sums up no file as executable, and sends every file so.
		return sums.Full == t.sum(names, 0) || sums.Full == t.sum(names, fs.ModePerm)
	})
}

func (t Tree) sum(names []string, ignored fs.FileMode) string {
	h := sha256.New()
	for _, name := range names {
		WriteSumHeader(h, name, int64(len(t[name].Data)), t[name].Mode&^ignored)
		h.Write(t[name].Data)
	}
	return fmt.Sprintf("%.8x", h.Sum(nil))
}
