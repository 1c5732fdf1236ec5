package composefile

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/blankvar"
)

// A blank is the use of a variable that is not set and has no default. Compose warns, and takes it for empty. This file refuses the
// blanks that do harm even in a first deploy: an empty password, a port that loses its address, or data in another directory.

// markedBlank matches what markBlanks has put into a text.
var markedBlank = regexp.MustCompile("\x00(\\w+)\x00")

// blank is a harmful blank.
type blank struct {
	problem
	name string
}

// checkBlanks refuses the harmful blanks in an application's services, and in the objects that these use.
func (p *Project) checkBlanks(ctx context.Context, app *Application) error {
	unset := p.unsetVariables()
	if len(unset) == 0 {
		return nil
	}

	var blanks []blank
	warningsOf(func() { // Load has reported them
		dotEnv := p.markDotEnv(unset)
		blanks = p.secretBlanksInFiles(app, dotEnv, unset)
		for _, tree := range p.writtenTrees(ctx) {
			for _, key := range p.keysInUse(app) {
				blanks = append(blanks, p.blanksBelow(key, mapping(tree[key[0]])[key[1]], unset, dotEnv)...)
			}
		}
	})
	for _, name := range unset {
		isReported := slices.ContainsFunc(blanks, func(b blank) bool { return b.name == name })
		if !isReported && !p.variables.used[name] && api.LooksSecret(name, "") {
			blanks = append(blanks, blank{problem{[]string{"env_file"}, name + " is not set, so a secret in this file or in .env would be empty"}, name})
		}
	}
	if len(blanks) == 0 {
		return nil
	}

	var problems []problem
	for _, b := range blanks {
		problems = append(problems, b.problem)
	}
	return fmt.Errorf("%w\nSet each variable in .env or in the shell, or store it:\n    minictl env set -p %s %s\n"+
		"To leave one empty on purpose, set it to nothing, as in %[3]s=. For a dollar sign, write $$", p.refusal(problems), p.Name, blanks[0].name)
}

// writtenTrees returns the merged files with their variables as they are written. If a variable names an included file, they cannot be
// merged in that form, and it returns each file by itself.
func (p *Project) writtenTrees(ctx context.Context) (trees []map[string]any) {
	if merged, err := p.written(ctx, p.model.Environment.Clone()); err == nil {
		return []map[string]any{merged}
	}
	for _, document := range p.documents() {
		var tree map[string]any
		if document.Root != nil && document.Root.Decode(&tree) == nil {
			trees = append(trees, tree)
		}
	}
	return trees
}

// keysInUse returns the keys of an application's services, such as services.web, and of their volumes, secrets and configs.
func (p *Project) keysInUse(app *Application) (keys [][]string) {
	for name, s := range sorted(p.model.Services) {
		if !slices.ContainsFunc(app.Services, func(selected Service) bool { return selected.Spec.Name == p.FullName(name) }) {
			continue
		}

		keys = append(keys, []string{"services", name}, []string{"jobs", name})
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeVolume {
				keys = append(keys, []string{"volumes", v.Source})
			}
		}
		for _, secret := range s.Secrets {
			keys = append(keys, []string{"secrets", secret.Source})
		}
		for _, config := range s.Configs {
			keys = append(keys, []string{"configs", config.Source})
		}
	}
	return keys
}

// blanksBelow returns the harmful blanks in the value of a key.
func (p *Project) blanksBelow(key []string, value any, unset []string, dotEnv types.Mapping) (blanks []blank) {
	switch value := value.(type) {
	case map[string]any:
		for name, child := range sorted(value) {
			// A check with an empty password opens nothing, and many public files have one by accident.
			if name != "healthcheck" && name != "develop" {
				blanks = append(blanks, p.blanksBelow(append(slices.Clip(key), name), child, unset, dotEnv)...)
			}
		}
	case []any:
		if blankvar.IsCommand(key) {
			return p.blanksBelow(key, fmt.Sprintln(value...), unset, dotEnv)
		}
		for _, item := range value {
			blanks = append(blanks, p.blanksBelow(key, item, unset, dotEnv)...)
		}
	case string:
		marked := p.markBlanks(value, unset, dotEnv)
		for _, match := range markedBlank.FindAllStringSubmatch(marked, -1) {
			name := match[1]
			if harm := blankvar.Harm(key, marked, name, match[0]); harm != "" {
				blanks = append(blanks, blank{problem{key, name + " is not set, so " + harm}, name})
			}
		}
	}
	return blanks
}

// markBlanks fills in a text's variables, and leaves the name of each blank between two zero bytes. dotEnv is from markDotEnv.
func (p *Project) markBlanks(text string, unset []string, dotEnv types.Mapping) string {
	marked, _ := substitute(text, func(name string) (string, bool) { // Load has reported any error
		// ${NAME:-default} and ${NAME:+text} treat an empty value as none.
		handlesEmpty := p.model.Environment[name] == "" && strings.Contains(text, "${"+name+":")
		if value, hasBlank := dotEnv[name]; hasBlank && !handlesEmpty {
			return value, true
		}

		isCondition := strings.Contains(text, "${"+name+":+") || strings.Contains(text, "${"+name+"+")
		if value, isSet := p.model.Environment[name]; isSet || isCondition || !slices.Contains(unset, name) {
			return value, isSet
		}
		return "\x00" + name + "\x00", false // so a default still wins
	})
	return marked
}
