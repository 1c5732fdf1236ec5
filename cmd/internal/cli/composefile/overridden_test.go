package composefile

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// checkOverridden loads a project whose TAG was stored as v1 at some time.
func checkOverridden(t *testing.T, o Options, updated time.Time, want string) {
	t.Helper()
	o.Stored = func(string) (api.StackVariables, error) {
		return api.StackVariables{Variables: []api.Variable{{Name: "TAG", Value: "v1", Updated: updated}}}, nil
	}
	p, err := Load(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.CheckOverridden(t.Context()); (err != nil) != (want != "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: got %v, want %q", p.files[0].Content, err, want)
	}
}

func TestShellIsNotOverridden(t *testing.T) {
	const refusal = "TAG has another value in the shell"
	t.Setenv("TAG", "v2")
	for keys, want := range map[string]string{
		`user: "${TAG:-a}"`: refusal, `environment: [TAG]`: refusal, `build: {args: [TAG]}`: refusal, `user: $DERIVED`: refusal,
		`env_file: .env`: "",
	} {
		f := web(keys)
		f["Dockerfile"] = ""
		if strings.Contains(keys, "DERIVED") {
			f[".env"] = "DERIVED=a$TAG"
		}
		checkOverridden(t, Options{Dir: f.write(t)}, time.Time{}, want)
	}

	t.Setenv("TAG", "v1")
	checkOverridden(t, Options{Dir: web(`user: $TAG`).write(t)}, time.Time{}, "")
}

func TestOnlyAnOutdatedDotEnvIsOverridden(t *testing.T) {
	f := web(`user: $TAG`)
	f[".env"] = "TAG=v2"
	dir := f.write(t)
	before, after := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)

	checkOverridden(t, Options{Dir: dir}, after, "")
	checkOverridden(t, Options{Dir: dir}, before, "in .env, which was saved after")
	checkOverridden(t, Options{Dir: dir, EnvFiles: []string{dir + "/.env"}}, after, "TAG has another value in .env")

	commitAll(t, dir, time.Now())
	checkOverridden(t, Options{Dir: dir}, before, "")
	save(t, dir+"/.env", "TAG=v3")
	checkOverridden(t, Options{Dir: dir}, before, "in .env, which was saved after")
}

func TestACommittedEditIsNotOverridden(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }
	dir := web(`user: $TAG`).write(t)
	for i, text := range []string{"OTHER=0", "TAG=default", "TAG=v2", "OTHER=1\nTAG='v2'"} {
		save(t, dir+"/.env", text)
		commitAll(t, dir, day(2*i))
	}

	checkOverridden(t, Options{Dir: dir}, day(1), "") // the line is new
	checkOverridden(t, Options{Dir: dir}, day(3), "in .env, where a commit has changed it")
	checkOverridden(t, Options{Dir: dir}, day(5), "") // only another variable has changed since
	checkOverridden(t, Options{Dir: shallowClone(t, dir)}, day(5), "")

	save(t, dir+"/.env", "TAG=")
	commitAll(t, dir, day(8))
	checkOverridden(t, Options{Dir: dir}, day(3), "")
}
