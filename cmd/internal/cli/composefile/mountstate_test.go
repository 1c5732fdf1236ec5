package composefile

import (
	"fmt"
	"testing"
)

func TestMountKeepsItsState(t *testing.T) {
	const long = "{type: bind, source: ./x, target: /x, x-mount: %s}"
	for name, c := range map[string]struct{ mount, stored, want string }{
		"read-only at first":    {"./x:/x:ro", "", "x-mount: copy"},
		"writable at first":     {"./x:/x", "", "x-mount: sync"},
		"it has shrunk":         {"./x:/x:ro", "./x=sync,ro", "x-mount: sync"},
		"the key is gone":       {"./x:/x", "./x=data", "x-mount: data"},
		"it is made read-only":  {"./x:/x:ro", "./x=sync", "x-mount: copy"},
		"a checkout lacks it":   {"./gone:/x:ro", "./gone=copy,ro", "but now it does not exist here"},
		"the file sets it":      {fmt.Sprintf(long, "data"), "./x=sync", "x-mount: data"},
		"a writable copy":       {fmt.Sprintf(long, "copy"), "", "cannot be written to"},
		"no folder on a server": {fmt.Sprintf(long, "host"), "", "on no server"},
		"a slip":                {fmt.Sprintf(long, "dta"), "", "is unknown"},
	} {
		project := web("volumes: [" + c.mount + "]")
		project["x/file"] = "text"
		app, err := translate(t, Options{Dir: project.write(t)}, Site{Home: "h", ExistingData: &ExistingData{MountStates: c.stored}})
		wantText(t, name, fmt.Sprint(value(app).Mounts, err), c.want)
		if c.want == "x-mount: data" && app.Volumes[0].CanSendEdits() {
			t.Errorf("%s: data gets edits", name)
		}
	}
}

func TestUnwritableFolderIsNamed(t *testing.T) {
	app := mustTranslate(t, web("user: '54321', volumes: ['./up:/up']").write(t), afar)
	wantText(t, "the notes", app.Notes, "chown web -R 54321 /up")
}
