package composefile

import (
	"fmt"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestMountKeepsItsState(t *testing.T) {
	type stored = map[string]api.RelativeMount
	const long = "{type: bind, source: ./x, target: /x, x-mount: %s}"
	for name, c := range map[string]struct {
		mount  string
		stored stored
		want   string
	}{
		"read-only at first":    {"./x:/x:ro", nil, "x-mount: copy"},
		"writable at first":     {"./x:/x", nil, "x-mount: sync"},
		"it has shrunk":         {"./x:/x:ro", stored{"./x": {State: api.MountSync, ReadOnly: true}}, "x-mount: sync"},
		"the key is gone":       {"./x:/x", stored{"./x": {State: api.MountData}}, "x-mount: data"},
		"it is made read-only":  {"./x:/x:ro", stored{"./x": {State: api.MountSync}}, "x-mount: copy"},
		"a checkout lacks it":   {"./gone:/x:ro", stored{"./gone": {State: api.MountCopy, ReadOnly: true}}, "but now it does not exist here"},
		"the file sets it":      {fmt.Sprintf(long, "data"), stored{"./x": {State: api.MountSync}}, "x-mount: data"},
		"a writable copy":       {fmt.Sprintf(long, "copy"), nil, "cannot be written to"},
		"no folder on a server": {fmt.Sprintf(long, "host"), nil, "on no server"},
		"a slip":                {fmt.Sprintf(long, "dta"), nil, "is unknown"},
	} {
		project := web("volumes: [" + c.mount + "]")
		project["x/file"] = "text"
		app, err := translate(t, Options{Dir: project.write(t)}, Site{Home: "h", ExistingData: &ExistingData{RelativeMounts: c.stored}})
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
