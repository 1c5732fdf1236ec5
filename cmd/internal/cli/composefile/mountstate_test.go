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

func TestReadOnlyDirectoryIsLiveOnTheServer(t *testing.T) {
	const music = "volumes: [./music:/music:ro]"
	stored := func(state api.MountState) ExistingData {
		return ExistingData{RelativeMounts: map[string]api.RelativeMount{"./music": {State: state, ReadOnly: true}}}
	}
	runningCopy := mustTranslate(t, files{"music/song": "", "compose.yaml": web(music)["compose.yaml"]}.write(t), afar).Specs()

	for name, c := range map[string]struct {
		keys     string
		existing ExistingData
		isLaptop bool
		want     string
	}{
		"a directory":             {keys: music, want: "x-mount: host"},
		"a single file":           {keys: "volumes: [./music/song:/song:ro]", want: "x-mount: copy"},
		"several replicas":        {keys: music + ", scale: 2", want: "x-mount: copy"},
		"replicas that share":     {keys: "volumes: [./music:/music:ro, /srv:/srv], scale: 2", want: "x-mount: host"},
		"on every host":           {keys: music + ", deploy: {mode: global}", want: "x-mount: copy"},
		"on another host":         {keys: music + ", deploy: {placement: {constraints: [node.hostname==host2]}}", want: "x-mount: copy"},
		"constrained to the home": {keys: music + ", deploy: {placement: {constraints: [node.hostname==host1]}}", want: "x-mount: host"},
		"its data has moved": {
			keys: music, existing: ExistingData{VolumeBindings: []VolumeBinding{{Service: "shop_web", Host: "host2"}}}, want: "x-mount: copy",
		},
		"a stored copy":       {keys: music, existing: stored(api.MountCopy), want: "x-mount: copy"},
		"a running copy":      {keys: music, existing: ExistingData{Services: runningCopy}, want: "x-mount: copy"},
		"new, from a laptop":  {keys: music, isLaptop: true, want: "x-mount: copy"},
		"live, from a laptop": {keys: music, isLaptop: true, existing: stored(api.MountHost), want: "x-mount: host"},
		"live, and spread later": {
			keys: music + ", deploy: {mode: global}", existing: stored(api.MountHost), want: "give the mount x-mount: copy, or",
		},
	} {
		project := web(c.keys)
		project["music/song"] = "text"
		dir := project.write(t)
		app, err := translate(t, Options{Dir: dir}, Site{Home: "host1", Folder: dir, Here: !c.isLaptop, ExistingData: &c.existing})
		wantText(t, name, fmt.Sprint(value(app).Mounts, err), c.want)
		if c.want == "x-mount: host" {
			wantText(t, name, sources(t, app, "web"), "/music="+dir+"/music")
		}
	}
}
