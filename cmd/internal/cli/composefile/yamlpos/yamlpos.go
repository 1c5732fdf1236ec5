// Package yamlpos finds the file and the line where a key of a compose project is written.
package yamlpos

import (
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/runtime/textfile"
)

// Document is a compose file with its line numbers, which the loader does not keep.
type Document struct {
	File string
	Text []byte
	Root *yaml.Node
}

// Position is where a key is written, or as much of it as could be found.
type Position struct {
	File  string
	Line  int
	depth int // how many parts of the key are there
}

// New parses a file. If that fails, the document has no keys.
func New(file string, text []byte) Document {
	var n yaml.Node
	if err := yaml.Unmarshal(text, &n); err != nil || len(n.Content) == 0 {
		return Document{File: file, Text: text}
	}
	return Document{file, text, n.Content[0]}
}

// PathOf returns the path of a file that d names.
func (d Document) PathOf(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(d.File), path)
}

// Beside returns a file that d names. It is empty if the name has a variable.
func (d Document) Beside(path string) Document {
	path = d.PathOf(path)
	text, _ := textfile.Read(path)
	return New(path, text)
}

// Locate returns the closest match of a key. Among equals the last file wins, as it does in merging.
func Locate(documents []Document, key []string) (best Position) {
	for _, d := range documents {
		if at := d.locate(key, maxExtends); at.depth > 0 && at.depth >= best.depth {
			best = at
		}
	}
	return best
}

// maxExtends bounds how far Locate follows extends.
const maxExtends = 10

func (d Document) locate(key []string, hops int) Position {
	at, n := Position{File: d.File}, d.Root
	var extends *yaml.Node
	for _, part := range key {
		var name *yaml.Node
		if name, n = LookUp(n, part); n == nil {
			break
		}
		if at.Line, at.depth = name.Line, at.depth+1; at.depth == 2 {
			_, extends = LookUp(n, "extends")
		}
	}
	if extends == nil || at.depth == len(key) || hops == 0 {
		return at
	}

	if _, file := LookUp(extends, "file"); file != nil {
		d = d.Beside(file.Value)
	}
	if _, service := LookUp(extends, "service"); service != nil {
		extends = service
	}
	if base := d.locate(slices.Concat([]string{key[0], extends.Value}, key[2:]), hops-1); base.depth > at.depth {
		return base
	}
	return at
}

// LookUp returns an entry of a mapping, which may come from an anchor.
func LookUp(n *yaml.Node, key string) (name, value *yaml.Node) {
	if n != nil && n.Alias != nil {
		n = n.Alias
	}
	if n == nil || n.Kind != yaml.MappingNode {
		return nil, nil
	}

	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		switch pair[0].Value {
		case key:
			return pair[0], pair[1]
		case "<<":
			merged = Items(pair[1])
		}
	}

	for _, m := range merged {
		if name, value = LookUp(m, key); value != nil {
			break
		}
	}
	return name, value
}

// Items returns the items of a list. Any other value is a list of one.
func Items(n *yaml.Node) []*yaml.Node {
	switch {
	case n == nil:
		return nil
	case n.Kind == yaml.SequenceNode:
		return n.Content
	}
	return []*yaml.Node{n}
}
