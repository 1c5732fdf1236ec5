package buildkit

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/runtime/image"
)

func TestLocalImageReplacesNoStage(t *testing.T) {
	t.Parallel()
	here := []image.Image{
		{RepoTags: []string{"builder:latest"}}, {RepoTags: []string{"nginx:latest"}, RepoDigests: []string{"nginx@sha256:d"}},
	}

	for dockerfile, want := range map[string]string{
		"FROM builder":                           "builder nginx ",
		"FROM nginx AS Builder\nFROM builder":    "nginx ",
		"FROM nginx AS nginx\nRUN make":          "builder ",
		"FROM builder AS builder\nRUN make more": "rename the stage",
	} {
		offered, err := withoutStages(here, parseStages([]byte(dockerfile)))

		var got string
		for _, i := range offered {
			got += strings.ReplaceAll(strings.Join(i.RepoTags, ""), ":latest", " ")
		}
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && got != want {
			t.Errorf("%s\nis offered %q (%v): want %q", dockerfile, got, err, want)
		}
	}
}
