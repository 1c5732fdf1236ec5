package deploy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestNamesakes(t *testing.T) {
	first, second := filepath.Join(t.TempDir(), "docker"), filepath.Join(t.TempDir(), "docker")
	for _, dir := range []string{first, second} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	shop := map[string]string{"web": "docker-web", "db": "postgres"}
	grown := map[string]string{"web": "docker-web", "db": "postgres", "cache": "redis"}
	wiki := map[string]string{"wiki": "bookstack", "db": "mariadb"}
	plain := func(source string, images map[string]string) projectTraits {
		return projectTraits{source: source, images: images}
	}
	inGit := func(source, firstCommit, origin, folder string) projectTraits {
		repo := api.Repository{FirstCommit: firstCommit, Origin: origin, Folder: folder}
		return projectTraits{source: source, repository: repo, hasCommit: true, images: shop}
	}
	withoutRepository := inGit("ana:/old/docker", "", "", "")
	upToDate := inGit("ben:/docker", "a1", "shop", "docker/")
	upToDate.hasRunningCommit = true
	alices := inGit("ana:/docker", "a1", "alice/docker", "")
	bobsWiki := inGit("ci:/docker", "", "bob/docker", "")
	bobsWiki.images = wiki
	withoutGit, withGit := plain("ana:"+first, shop), inGit("ana:"+first, "a1", "shop", "docker/")

	for name, tc := range map[string]struct {
		running, next      projectTraits
		byChance, byChoice bool
	}{
		"a new stack":                  {projectTraits{}, withoutGit, false, false},
		"the same folder":              {withoutGit, plain("ana:"+first, wiki), false, false},
		"a second folder":              {withoutGit, plain("ana:"+second, shop), true, false},
		"a folder that has moved":      {plain("ana:/gone/docker", shop), withoutGit, false, false},
		"another machine":              {withoutGit, plain("ben:/docker", shop), true, false},
		"the same path there":          {withoutGit, plain("ben:"+first, grown), false, false},
		"other services at that path":  {withoutGit, plain("ben:"+first, wiki), true, true},
		"a clone":                      {withGit, inGit("ben:/docker", "a1", "fork", "docker/"), false, false},
		"a shallow clone":              {withGit, inGit("ci:/docker", "", "shop", "docker/"), false, false},
		"a clone that shows nothing":   {withGit, inGit("ci:/docker", "", "", "docker/"), true, false},
		"another owner, shallow":       {alices, inGit("ci:/docker", "", "bob/docker", ""), true, false},
		"another owner and services":   {alices, bobsWiki, true, true},
		"a clone with the commit":      {withoutRepository, upToDate, false, false},
		"a clone without the commit":   {withoutRepository, inGit("ben:/old/docker", "b2", "wiki", "docker/"), true, false},
		"a shallow one without it":     {withoutRepository, inGit("ci:/docker", "", "wiki", "docker/"), true, false},
		"another repository":           {withGit, inGit("ben:"+first, "b2", "shop", "docker/"), true, true},
		"another shallow repository":   {withGit, inGit("ci:/docker", "", "wiki", "docker/"), true, true},
		"another folder of a monorepo": {withGit, inGit("ben:/docker", "a1", "shop", "wiki/docker/"), true, false},
	} {
		byChance, byChoice := tc.next.isNamesakeByChance(tc.running), tc.next.isNamesakeByChoice(tc.running)
		if byChance != tc.byChance || byChoice != tc.byChoice {
			t.Errorf("%s is another project: %t if it is named after its folder, and otherwise %t", name, byChance, byChoice)
		}
	}
}
