package deploy

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// findMovedStacks returns api.StackData.MovedStacks. With them the daemon tells a renamed folder from a copy of one.
func (a *deployAttempt) findMovedStacks() (names []string) {
	for _, stack := range a.stack.stacks {
		if hasMoved(stack, a.project.Dir, a.request.Spec.Repository) {
			names = append(names, stack.Name)
		}
	}
	return names
}

// hasMoved reports whether a stack had a folder of its own name that is gone, from this machine or from the repository of the project
// in dir.
func hasMoved(stack api.Stack, dir string, repo api.Repository) bool {
	isGone := func(folder string) bool {
		_, err := os.Stat(folder)
		return errors.Is(err, fs.ErrNotExist) && loader.NormalizeProjectName(filepath.Base(folder)) == stack.Name
	}

	isSame, isKnown := repo.SharesHistory(stack.Repository)
	if isSame && stack.Repository.Folder != repo.Folder {
		root := filepath.Join(dir, strings.Repeat("../", strings.Count(repo.Folder, "/"))) // git ends each folder with a slash
		return isGone(filepath.Join(root, stack.Repository.Folder))
	}
	oldDir, isOnThisMachine := strings.CutPrefix(stack.Source, requester.Machine()+":")
	return (isSame || !isKnown) && isOnThisMachine && isGone(oldDir)
}
