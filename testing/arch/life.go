package arch

import (
	"go/ast"
	"slices"
)

// tellsLifeCycles lists the files and folders that may ask whether a replica is Swarm's or compose's. The client sees only labels.
var tellsLifeCycles = []string{
	"cmd/internal/services/replica/rules.go", "cmd/internal/migrate",
	"cmd/internal/services/access/outline.go", // copies the label for workers
	"cmd/internal/api", "cmd/internal/cli",
}

// lifeCycleSwitches finds code that asks which kind of service it has, and not what that service's rules say.
func lifeCycleSwitches(file string, f *ast.File) (bad []string) {
	if isTest(file) || !under(file, "cmd/internal") || under(file, tellsLifeCycles...) {
		return nil
	}

	ast.Inspect(f, func(n ast.Node) bool {
		selector, isSelector := n.(*ast.SelectorExpr)
		if !isSelector {
			return true
		}
		name := selector.Sel.Name
		owner, _ := selector.X.(*ast.Ident)
		isOfImages := owner != nil && owner.Name == "inuse" // how long an image is needed
		if slices.Contains([]string{"FromCompose", "IsFromCompose", "Lasting", "LabelOwnNames", "LabelMayComplete"}, name) && !isOfImages {
			bad = append(bad, "tells life cycles apart by "+name+": use a field of replica.Rules")
		}
		return true
	})
	return bad
}

// readsShownTasks lists the files and folders that may read a task's facts from Docker's form of it, or write them there.
var readsShownTasks = []string{"cmd/internal/api", "cmd/internal/cli", "cmd/internal/services/control/task.go"}

// shownTaskReaders finds code in the daemon that asks Docker's form of a task what the stored task says.
func shownTaskReaders(file string, f *ast.File) (bad []string) {
	if isTest(file) || !under(file, "cmd/internal") || under(file, readsShownTasks...) {
		return nil
	}

	ast.Inspect(f, func(n ast.Node) bool {
		selector, isSelector := n.(*ast.SelectorExpr)
		if !isSelector {
			return true
		}
		owner, _ := selector.X.(*ast.Ident)
		readers := []string{"LabelExits", "ExitsOf", "AtLastExit", "TaskServes"}
		if owner != nil && owner.Name == "api" && slices.Contains(readers, selector.Sel.Name) {
			bad = append(bad, "reads a task through api."+selector.Sel.Name+": use object.Task.Life")
		}
		return true
	})
	return bad
}
