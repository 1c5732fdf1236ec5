package compose_test

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestRunRefusesBeforeItBegins(t *testing.T) {
	folder(t, nil)
	for line, want := range map[string]string{
		"wbe":                        "did you mean web?",
		"-P -p 80 web":               "incompatible",
		"-t -T web":                  "cannot be used together",
		"-t web":                     "stdin is not a terminal",
		"-l team web":                "want KEY=VALUE",
		"-p http web":                "invalid --publish",
		"--pull sometimes web":       "use always, missing or never",
		"--entrypoint ' web":         "invalid --entrypoint",
		"--env-from-file no.env web": "no.env",
		"--build web":                "need the files",
		"--use-aliases web":          "--use-aliases is not supported",
	} {
		d := shop(t)
		if r := clitest.Run(t, d, strings.Fields("compose -p shop run "+line)...); r.Code != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", line, r)
		}
		if all := strings.Join(d.Requests(), "\n"); strings.Contains(all, "POST ") {
			t.Errorf("%s: %s", line, all)
		}
	}
}
