package composefile

import (
	"bytes"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/cli/composefile/yamlpos"
)

// maxNesting is far more than any key or any chain of includes needs. The loader's time grows with the cube of a key's depth, and with
// the square of a chain's length.
const maxNesting = 100

// checkNesting refuses files that would keep the loader busy for minutes. It leaves all other errors to that.
func (p *Project) checkNesting() error {
	all := p.documents()
	seen := map[string]bool{}
	for i := 0; i < len(all); i++ {
		d := all[i]
		for decoder := yaml.NewDecoder(bytes.NewReader(d.Text)); ; {
			var root yaml.Node
			if decoder.Decode(&root) != nil {
				break
			}
			if n := tooDeep(&root, 0, map[*yaml.Node]int{}); n != nil {
				return fmt.Errorf("%s:%d: lists and mappings are nested more than %d levels deep: check the brackets",
					p.shown(d.File), n.Line, maxNesting)
			}
		}

		for _, file := range extendedFiles(d) {
			if path := d.PathOf(file); !seen[path] {
				seen[path], all = true, append(all, d.Beside(file))
			}
		}
	}
	return nil
}

// tooDeep returns a node that lies below maxNesting others, or nil. met has the greatest depth at which each anchor was searched.
func tooDeep(n *yaml.Node, depth int, met map[*yaml.Node]int) *yaml.Node {
	if n.Alias != nil {
		if met[n.Alias] >= depth {
			return nil
		}
		met[n.Alias], n = depth, n.Alias
	}
	if depth > maxNesting {
		return n
	}

	for _, child := range n.Content {
		if deep := tooDeep(child, depth+1, met); deep != nil {
			return deep
		}
	}
	return nil
}

// extendedFiles returns the files whose services those of d extend, as d names them.
func extendedFiles(d yamlpos.Document) (files []string) {
	_, services := yamlpos.LookUp(d.Root, "services")
	for _, s := range value(services).Content {
		_, extends := yamlpos.LookUp(s, "extends")
		if _, file := yamlpos.LookUp(extends, "file"); file != nil {
			files = append(files, file.Value)
		}
	}
	return files
}
