// Package stackfile finds where docker's loader changes the meaning of a stack file without saying so, and reads x-copies,
// x-routes, x-schedule, tmpfs, no-new-privileges and the addresses of ports.
//
// Apart from these it only warns or refuses. The loader still decides what is deployed, so a file means the same from every client.
// Invalid keys are passed over here, because the loader refuses them with its own messages.
package stackfile

import (
	"bytes"
	"fmt"
	"os"
	"slices"

	"github.com/docker/cli/cli/compose/interpolation"
	"github.com/docker/cli/cli/compose/loader"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/cli/xkeys"
)

// Stack is the files of one stack.
type Stack struct {
	Dir       string // that relative paths start from
	LookupEnv func(name string) (string, bool)

	files []file
}

type file struct {
	name     string
	text     []byte
	written  node
	expanded node // with variables replaced
}

// AddFile adds a file by its name.
func (s *Stack) AddFile(name string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return s.Add(name, text)
}

// Add adds a file's content.
func (s *Stack) Add(name string, text []byte) error {
	written, err := loader.ParseYAML(text)
	if err != nil {
		return fmt.Errorf("%s: %w", name, xkeys.ExplainSyntax(err, text))
	}

	expanded, err := interpolation.Interpolate(written, interpolation.Options{LookupValue: s.LookupEnv})
	if err != nil {
		expanded = nil
	}
	s.files = append(s.files, file{name, text, node{value: written}, node{value: expanded}})
	return nil
}

// Warnings says what the loader will drop, or read differently from compose. They never contain a variable's value.
func (s *Stack) Warnings() []string {
	return slices.Concat(s.unsetVariables(), s.droppedKeys(), s.envFiles())
}

// Refusals is like Warnings, for what would hide a wrong result, a loss or a leak. A deploy must not go on.
func (s *Stack) Refusals() []string {
	return slices.Concat(s.extraDocuments(), s.harmfulBlanks(), s.refusedKeys(), s.idleLabels())
}

// find returns what matches a pattern of [node.find] in any of the files.
func (s *Stack) find(pattern string) (found []node) {
	for _, f := range s.files {
		found = append(found, f.expanded.find(pattern)...)
	}
	return found
}

func (s *Stack) extraDocuments() (out []string) {
	for _, f := range s.files {
		var first, second map[string]yaml.Node
		d := yaml.NewDecoder(bytes.NewReader(f.text))
		if d.Decode(&first) == nil && d.Decode(&second) == nil && len(second) > 0 {
			out = append(out, fmt.Sprintf("%s: only the first YAML document is read: put the others into files of their own", f.name))
		}
	}
	return out
}
