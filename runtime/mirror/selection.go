package mirror

import "strings"

// selection is the tree of the paths that a Sender visits when it looks for changes in a directory. The nil selection
// has all paths.
type selection struct {
	children map[string]*selection
	whole    bool // all paths below this one are selected
}

// add selects a path such as "./a/b", and the directories above it. It returns the path's node.
func (s *selection) add(path string) *selection {
	for _, name := range strings.Split(path, "/")[1:] {
		if s.children == nil {
			s.children = map[string]*selection{}
		}
		if s.children[name] == nil {
			s.children[name] = &selection{}
		}
		s = s.children[name]
	}
	return s
}

func (s *selection) isWhole() bool { return s == nil || s.whole }

func (s *selection) selectWhole() {
	if s != nil {
		s.whole = true
	}
}

// child returns the selection below a selected name.
func (s *selection) child(name string) *selection {
	if s.isWhole() {
		return nil
	}
	return s.children[name]
}

func (s *selection) contains(path string) bool {
	_, below, isBelow := strings.Cut(path, "/")
	if !isBelow {
		return true
	}
	for name := range strings.SplitSeq(below, "/") {
		if s.isWhole() {
			return true
		}
		s = s.children[name]
		if s == nil {
			return false
		}
	}
	return true
}
