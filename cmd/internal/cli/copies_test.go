package cli_test

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

const (
	newerCopy = `{"ID":"bbbb22223333cccc","Volume":"pg","With":["wal"],"Time":"2020-01-02T12:00:00.7Z","Host":"host3","Size":2000000,"Added":1000}`
	olderCopy = `{"ID":"111122223333","Volume":"pg","Time":"2020-01-02T11:00:00.7Z","Host":"host1","Size":1000,"Replaced":true}`
)

func daemonWithCopies(t *testing.T) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	d.Handle("GET /copies/status", clitest.JSON(200, `[{"Volume":"web","Host":"host2"},
		{"Volume":"pg","Host":"host1","Count":2,"Newest":`+newerCopy+`,"Schedule":{"Every":900000000000},"Failure":"no room"}]`))
	d.Handle("GET /copies", clitest.JSON(200, `{"Copies":[`+newerCopy+`,`+olderCopy+`],"Silent":["host4"]}`))
	d.Handle("DELETE /copies", clitest.JSON(200, `[`+olderCopy+`]`))
	d.Handle("POST /copies/create", clitest.JSON(200, `{"status":"Copied"}`))
	d.Handle("POST /copies/schedule", clitest.Empty(204))
	d.Handle("POST /copies/restore/plan",
		clitest.JSON(200, `{"Copy":`+newerCopy+`,"To":"host3","Lost":723400000000,"Replicas":["db.1"],"Home":"host1"}`))
	d.Handle("POST /copies/restore", clitest.JSON(200, `{"status":"Restored"}`))
	return d
}

// A restore under a new name loses nothing, so it asks no question.
func TestRestoreAs(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("POST /copies/restore/plan", clitest.JSON(200, `{"Copy":`+olderCopy+`,"To":"host3","As":"rescue"}`))
	d.Handle("POST /copies/restore", clitest.JSON(200, `{"status":"Restored"}`))

	r := clitest.Run(t, d, "volume", "restore", "pg", "--as", "rescue")
	if r.Code != 0 || !strings.HasPrefix(r.Out, "This creates rescue on host3") || strings.Contains(r.Out, "lost") {
		t.Fatalf("%+v", r)
	}
	if body := d.Find(t, "POST", "/copies/restore").Body; !strings.Contains(body, `"As":"rescue"`) {
		t.Errorf("the request lacks the name: %s", body)
	}
}

func TestCopyCommands(t *testing.T) {
	for _, c := range []struct {
		in, args string
		code     int
		prints   string // a pattern for both streams
		change   string // the request that changes something
	}{
		{"", "copy pg host3 --keep 2 --every 1m", 0, "^Copied\n$", `POST /copies/create {"Volume":"pg","To":"host3","Keep":2,"Every":60000000000}`},
		{"", "copy pg --every 0", 0, "has ended", `POST /copies/schedule {"Volume":"pg","Every":0}`},
		{"", "copy gp --every 0", 1, "no such volume: gp", ""},
		{"", "copy pg host3 --every 0", 1, "copies nothing", ""},
		{"", "copy pg --keep 0", 1, "invalid --keep 0", ""},
		{"", "copy pg --max-pause 0", 1, "invalid --max-pause", ""},
		{"", "copies", 0, `\npg +host1 +\d+ years ago +host3 +2MB +2 +every 15m +failed: no room\nweb +host2 +none +0 *\n$`, ""},
		{"", "copies --format json", 0, `^{.*"KeptOn":"host3".*}\n{.*"Newest":"none".*}\n$`, ""},
		{"", "copies pg", 0, `\nbbbb22223333 .* with wal\n111122223333 .* replaced by a restore\nWARNING: host4 keeps`, ""},
		{"", "copies rm pg", 1, `(?s)bbbb.*1111.*remove all copies of volume pg, and what was copied with it\..*nothing was changed`, ""},
		{"y\n", "copies rm pg --at 2020-01-02T11:59:59Z", 0, `NOTE\n1111.*\nWARNING! This will remove this copy of volume pg from host1`,
			"DELETE /copies from=host1&id=111122223333&volume=pg"},
		{"y\n", "copies rm pg --at 2019-01-01", 1, "has no such copy", ""},
		{"", "copies rm pg -f --from host1", 0, "^Removed copy 111122223333", "DELETE /copies from=host1&id=&volume=pg"},
		{"", "copies rm pg -f --at=", 125, "want a copy's ID", ""},
		{"", "copies rm pg -f --from=", 1, "--from needs a host", ""},
		{"", "restore pg", 1, `restores pg, wal on host3, from copy bbbb22223333 on host3.\n.* last 12m3s, since .*\n.*: db.1.\n` +
			`.* stays on host1, as a copy.*\n.*nothing was changed`, ""},
		{"y\n", "restore pg --at 2h", 0, "Restored\n$", `POST /copies/restore {"Volume":"pg","From":"host3","ID":"bbbb22223333cccc","To":"host3","With":["wal"]}`},
		{"", "restore pg -f", 0, `(?s)is lost.*remove it\.\nRestored`, `POST /copies/restore {"Volume":"pg","From":"host3","ID":"bbbb22223333cccc","To":"host3","With":["wal"]}`},
		{"y\n", "restore pg --dry-run", 0, `(?s)^This restores pg.*is lost.*remove it\.\nThis was a dry run: nothing was changed\.\n$`, ""},
		{"", "restore pg --dry-run -f", 0, "nothing was changed", ""},
		{"", "restore pg -y", 0, "Restored\n$", `POST /copies/restore {"Volume":"pg","From":"host3","ID":"bbbb22223333cccc","To":"host3","With":["wal"]}`},
		{"", "copies rm pg --yes --from host1", 0, "^Removed copy", "DELETE /copies from=host1&id=&volume=pg"},
		{"", "restore pg --as= -f", 125, "the name is empty", ""},
		{"", "restore pg --at 1d", 125, "such as 42m or 24h", ""},
		{"", "export --at 1h pg", 1, "add --copy", ""},
	} {
		d := daemonWithCopies(t)
		r := clitest.RunInput(t, d, c.in, append([]string{"volume"}, strings.Fields(c.args)...)...)

		change := ""
		for _, r := range d.Log() {
			if r.Method != http.MethodGet && r.Path != "/copies/restore/plan" {
				change += r.Method + " " + r.Path + " " + r.Query.Encode() + r.Body
			}
		}

		if r.Code != c.code || !regexp.MustCompile(c.prints).MatchString(r.Out+r.Err) || change != c.change {
			t.Errorf("%s: %+v, and %s\nwant %d, %s, and %s", c.args, r, change, c.code, c.prints, c.change)
		}
	}
}

func TestAtTakesWhatIsPrinted(t *testing.T) {
	d := daemonWithCopies(t)
	selected := func(at string) (ref api.CopyRef) {
		clitest.Run(t, d, "volume", "restore", "pg", "--at", at)
		if err := json.Unmarshal([]byte(d.Find(t, "POST", "/copies/restore/plan").Body), &ref); err != nil {
			t.Fatal(err)
		}
		return ref
	}

	printed := strings.Fields(clitest.Run(t, d, "volume", "copies", "pg", "--format", "{{.ID}} {{.Time}}").Out)
	noon := time.Date(2020, 1, 2, 12, 0, 0, 0, time.UTC)
	for _, at := range []string{printed[1], "2020-01-02 13:00:00+01:00", "1577966400"} {
		if ref := selected(at); !ref.At.Equal(noon) || ref.ID != "" {
			t.Errorf("--at %s selects %+v", at, ref)
		}
		selected("none")
	}

	for _, id := range []string{printed[0], printed[2], "1111"} {
		if ref := selected(id); !ref.At.IsZero() || ref.ID != id {
			t.Errorf("--at %s selects %+v", id, ref)
		}
	}

	offered := strings.Fields(clitest.Run(t, d, "__complete", "volume", "restore", "pg", "--at", "").Out)
	if !slices.Contains(offered, printed[0]) {
		t.Errorf("completion offers %q", offered)
	}
}

func TestCopiesOfAHostsPath(t *testing.T) {
	name := api.DirectoryVolumeName("shop", "/srv/media")
	d := clitest.Start(t)
	d.Handle("GET /copies/status", clitest.JSON(200, `[{"Volume": "pg"}, {"Volume": "`+name+`"}]`))
	d.Handle("GET /copies", clitest.JSON(200, `{}`))

	if r := clitest.Run(t, d, "volume", "copies", "/srv/media/photos/"); r.Code != 0 {
		t.Errorf("%+v after %q", r, d.Requests())
	}
	if r := clitest.Run(t, d, "volume", "copies", "/srv/other"); r.Code != 1 {
		t.Errorf("a path without copies: %+v", r)
	}
}

func TestExportOfACopyThatBreaksOff(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /copies/export", func(w http.ResponseWriter, _ *http.Request) {
		w.Write(make([]byte, 1<<20))
		panic(http.ErrAbortHandler)
	})

	r := clitest.Run(t, d, "volume", "export", "--copy", "--from", "host3", "pg")
	if r.Code != 1 || !strings.Contains(r.Err, "the archive is incomplete") {
		t.Errorf("exit code %d: %s", r.Code, r.Err)
	}
	if q := d.Find(t, "GET", "/copies/export").Query; q.Get("volume") != "pg" || q.Get("from") != "host3" {
		t.Errorf("asked for %v", q)
	}
}

func TestStatusShowsCopies(t *testing.T) {
	d := daemonWithCopies(t)
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Verdict":"All is well",
		"Copies":[{"Volume":"web"},{"Volume":"pg","Newest":`+newerCopy+`,"Late":true},{"Volume":"logs"}]}`))

	bindings := clitest.JSON(200, `[{"Replica":"db.1","Volume":"pg","Node":"host1","Status":"bound"},
		{"Replica":"other.1","Volume":"pg","Node":"host2","Status":"bound"}]`)
	d.Handle("GET /cluster/bindings", bindings)
	without := clitest.Start(t)
	without.Handle("GET /cluster/bindings", bindings)
	without.Handle("GET /copies/status", clitest.Fail(501, "this host keeps no copies"))

	for _, c := range []struct {
		d          *clitest.Daemon
		args, want string
	}{
		{d, "cluster status", `\nNewest copy of pg: \d+ years ago on host3 \(late\).\nNewest copy of logs, web: none.\n$`},
		{d, "service volumes", `STATUS +COPY\ndb.1 .* bound +\d+ years ago on host3 \(last attempt failed\)\nother.1 .* bound +none\n$`},
		{without, "service volumes", `STATUS\ndb.1 .* bound\n`},
	} {
		if r := clitest.Run(t, c.d, strings.Fields(c.args)...); !regexp.MustCompile(c.want).MatchString(r.Out) {
			t.Errorf("%s: %+v\nwant %s", c.args, r, c.want)
		}
	}
}

func TestStatusTellsVolumesOfOneNameApart(t *testing.T) {
	d := daemonWithCopies(t)
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Verdict":"All is well","Copies":[{"Volume":"pg","Host":"host1"},
		{"Volume":"pg","Newest":`+newerCopy+`},{"Volume":"web","Host":"host1"},{"Volume":"web","Host":"host2"}]}`))

	want := regexp.MustCompile(`\nNewest copy of an earlier pg: \d+ years ago on host3.\nNewest copy of host1's pg, web: none.\n$`)
	if r := clitest.Run(t, d, "cluster", "status"); !want.MatchString(r.Out) {
		t.Errorf("%+v\nwant %s", r, want)
	}
}
