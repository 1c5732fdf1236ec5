package engine

import (
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
)

func TestCommitConfig(t *testing.T) {
	own := &mobycontainer.Config{Env: []string{"A=1"}, Cmd: []string{"run"}, User: "u", Labels: map[string]string{"l": "1"}, Hostname: "h"}
	c, err := commitConfig(own, nil, []string{"ENV A=2", "LABEL m=1"})
	if err != nil || c.Env[0] != "A=2" || c.Cmd[0] != "run" || c.User != "u" || c.Labels["m"] != "1" || own.Env[0] != "A=1" || own.Labels["m"] != "" {
		t.Errorf("changes: %+v, %v; the container's own is now %+v", c, err, own)
	}

	c, err = commitConfig(own, &mobycontainer.Config{Cmd: []string{"other"}, WorkingDir: "/w"}, nil)
	if err != nil || c.Cmd[0] != "other" || c.WorkingDir != "/w" || c.User != "u" || c.Env[0] != "A=1" {
		t.Errorf("given: %+v, %v", c, err)
	}

	own.OnBuild, own.Shell = []string{"RUN onBuild"}, []string{"/bin/bash"}
	for _, given := range []*mobycontainer.Config{nil, {}} {
		if c, err := commitConfig(own, given, nil); err != nil || len(c.OnBuild) != 1 || len(c.Shell) != 1 {
			t.Errorf("onBuild and shell: %+v, %v", c, err)
		}
	}

	if _, err := commitConfig(own, nil, []string{"RUN x"}); err == nil {
		t.Error("RUN is no change")
	}
}
