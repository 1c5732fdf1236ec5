package cli_test

import (
	"net/http"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestStackListShowsUsage(t *testing.T) {
	usage := clitest.JSON(200, `[{"Stack":"acme","Memory":1048576,"Cores":0.5,"Disk":2048},
		{"Stack":"blog","MissingHosts":["h3"],"DiskMissingHosts":["h3"]},
		{"Stack":"old","Disk":1024,"DiskIsOld":true},
		{"Stack":"shop","Memory":1024,"MissingHosts":["h3"],"Disk":1024,"DiskMissingHosts":["h2","h3"]}]`)

	for name, c := range map[string]struct {
		format   string
		answer   http.HandlerFunc
		out, err string
		requests int64
	}{
		"table": {
			"table", usage, `^NAME +SERVICES +MEMORY +CPU +DISK +CREATED +UPDATED +NOTE\nacme +1 +1MiB +50.0% +2KiB .*\nblog +1 +\? +\? +\? .*\n` +
				`old +1 +0B +0.0% +~1KiB .*\nshop +1 +≥1KiB +≥0.0% +≥1KiB `, `lack the share of h2, h3\.\n.*an hour old`, 1,
		},
		"json":         {"json", usage, `^\{"Name":"acme","Services":"1",.*"Memory":"1MiB","CPU":"50.0%","Disk":"2KiB"\}\n`, `h2, h3`, 1},
		"other fields": {"table {{.Name}}\t{{.Note}}", usage, `^NAME +NOTE\nacme`, `^$`, 0},
		"a failure":    {"{{.Name}} {{.Disk}}", clitest.JSON(500, `{"message":"broken"}`), `^acme \?\nblog \?\n`, `unknown: .*broken`, 1},
		"docker":       {"{{.Name}} {{.Disk}}", clitest.JSON(404, `{"message":"page not found"}`), `^acme \?\n`, `^$`, 1},
	} {
		var requests atomic.Int64
		d := clitest.Start(t)
		d.Handle("GET /cluster/stacks", clitest.JSON(200, `[]`))
		d.Handle("GET /services", clitest.JSON(200, `[{"Spec":{"Labels":{"com.docker.stack.namespace":"acme"}}},
			{"Spec":{"Labels":{"com.docker.stack.namespace":"blog"}}}, {"Spec":{"Labels":{"com.docker.stack.namespace":"old"}}},
			{"Spec":{"Labels":{"com.docker.stack.namespace":"shop"}}}]`))
		d.Handle("GET /cluster/usage", func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			c.answer(w, r)
		})

		r := clitest.Run(t, d, "stack", "ls", "--format", c.format)
		isExpected := regexp.MustCompile(c.out).MatchString(r.Out) && regexp.MustCompile(c.err).MatchString(r.Err)
		if r.Code != 0 || !isExpected || requests.Load() != c.requests {
			t.Errorf("%s: after %d requests: %+v", name, requests.Load(), r)
		}
	}
}
