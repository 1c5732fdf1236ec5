package handback

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// report says what was written to dir, what is missing, and how to deploy from there. globalFlags choose the cluster.
func (p *project) report(dir string, globalFlags []string) string {
	var out strings.Builder
	count := 0
	for _, e := range p.tree {
		if !e.mode.IsDir() {
			count++
		}
	}
	noun := "files"
	if count == 1 {
		noun = "file"
	}
	fmt.Fprintf(&out, "Wrote %d %s of %s, release %d, to %s.\n", count, noun, p.stack, p.Release, dir)
	listLacks(&out, "Missing, and needed for a deploy:", p.required)
	listLacks(&out, "Missing, but a deploy can do without:", p.optional)

	differences := p.differences()
	for _, text := range differences {
		fmt.Fprintln(&out, "Note:", text)
	}

	command := p.deployCommand(globalFlags)
	heading := "Unless you have built, loaded or pulled one of its images since, this deploy changes nothing:"
	switch {
	case len(p.required) > 0:
		heading = "Once you have added what is needed, see what a deploy would change:"
		command = append(command, "--dry-run")
	case len(differences) > 0:
		heading = "To see what a deploy would change:"
		command = append(command, "--dry-run")
	}
	fmt.Fprintf(&out, "%s\n    cd %s\n    %s\n", heading, shellword.Quote(dir), shellword.Join(command))
	return out.String()
}

func listLacks(out *strings.Builder, heading string, lacks []lack) {
	if len(lacks) == 0 {
		return
	}
	fmt.Fprintln(out, heading)
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for i, l := range lacks {
		if !slices.Contains(lacks[:i], l) { // mounts may overlap
			fmt.Fprintf(table, "  %s\t%s\n", l.path, l.advice)
		}
	}
	_ = table.Flush() // a Builder does not fail
}

// differences says why what runs may not be what the files say.
func (p *project) differences() (texts []string) {
	if names := p.Source.Unapplied; len(names) > 0 {
		texts = append(texts, "the last deploy did not apply these files to "+strings.Join(names, ", ")+", which may differ from them")
	}
	if len(p.Changed) > 0 {
		names := strings.Join(p.Changed, ", ")
		texts = append(texts, "another command has changed or stopped "+names+" since: see minictl stack history "+p.stack)
	}
	if p.Source.VariablesDigest != p.variables.Digest() {
		texts = append(texts, "the stored variables have changed since these files were deployed")
	}
	return texts
}

// deployCommand returns the words of the deploy that selects the same project, and does without the optional lacks.
func (p *project) deployCommand(globalFlags []string) []string {
	words := slices.Concat([]string{"minictl"}, globalFlags, []string{"deploy", "-p", p.stack})
	for i, name := range p.Source.ComposeFiles {
		name = cmp.Or(p.moved[name], name)
		if i == 0 && path.Dir(name) != "." {
			words = append(words, "--project-directory", ".")
		}
		words = append(words, "-f", name)
	}
	for _, profile := range p.Source.Profiles {
		words = append(words, "--profile", profile)
	}

	has := func(kind api.InputKind) bool {
		return slices.ContainsFunc(p.Source.Inputs, func(input api.ProjectInput) bool { return input.Kind == kind })
	}
	if has(api.InputBuild) {
		words = append(words, "--no-build")
	}
	if has(api.InputSecret) {
		words = append(words, "--keep-secrets")
	}
	return words
}
