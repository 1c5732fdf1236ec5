package composefile

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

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

func TestRunningBindWithoutAStoredStateStaysLive(t *testing.T) {
	project := web("volumes: [./music:/music:ro]")
	project["music/song"] = "text"
	dir := project.write(t)
	site := onServer(dir, ExistingData{Services: mustTranslate(t, dir, onServer(dir, ExistingData{})).Specs()})

	site.Here = false
	wantText(t, "from a laptop", fmt.Sprint(mustTranslate(t, project.write(t), site).Mounts), "x-mount: host")
}

// onServer returns the site of a deploy from dir on the manager host1.
func onServer(dir string, existing ExistingData) Site {
	manager := &swarm.Node{Spec: swarm.NodeSpec{Role: swarm.NodeRoleManager}}
	return Site{Home: "host1", HomeNode: manager, Folder: dir, Here: true, ExistingData: &existing}
}

func TestLiveDirectoryAndItsServiceAreOnOneHost(t *testing.T) {
	const (
		music    = "volumes: [./music:/music:ro]"
		library  = "volumes: [./library:/music:ro]"
		managers = ", deploy: {placement: {constraints: [node.role==manager]}}"
		workers  = ", deploy: {placement: {constraints: [node.role==worker]}}"
		global   = ", deploy: {mode: global}"
		scripts  = "volumes: [./music:/music:ro, data:/data]"

		atHome = "x-mount: host)] [node.hostname==host1]"
		pinned = "x-mount: host)] [node.role==manager node.hostname==host1]"
		isCopy = "x-mount: copy)]"
	)
	live := ExistingData{RelativeMounts: map[string]api.RelativeMount{
		"./music": {State: api.MountHost, ReadOnly: true}, "./ignored": {State: api.MountHost, ReadOnly: true},
	}, KeptOn: map[string]string{"shop_web": "host1"}}
	oneHost := ExistingData{HasOneHost: true}
	dbMoved := ExistingData{VolumeBindings: []VolumeBinding{{Service: "shop_db", Volume: "shop_data", Host: "host2"}}}
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)

	for name, c := range map[string]struct {
		keys, db string
		existing ExistingData
		want     string
	}{
		"the home meets the constraints": {keys: music + managers, want: pinned},
		"the home does not":              {keys: music + workers, want: isCopy},
		"constrained later":              {keys: music + managers, existing: live, want: pinned},
		"sent away later":                {keys: music + workers, existing: live, want: "./music is only on host1"},
		"this checkout lacks the files":  {keys: "volumes: [./ignored:/x:ro]" + workers, existing: live, want: "./ignored is only on host1"},
		"all hosts have it": {
			keys: "volumes: [{type: bind, source: ./music, target: /x, read_only: true, x-mount: host}]" + managers,
			want: "x-mount: host)] [node.role==manager]",
		},
		"replicas on the only host":    {keys: music + ", scale: 2", existing: oneHost, want: atHome},
		"global, and one host so far":  {keys: music + global, existing: oneHost, want: isCopy},
		"large, with replicas":         {keys: library + ", scale: 2", want: atHome},
		"a large file":                 {keys: "volumes: [./library/film:/film:ro]", want: atHome},
		"large and global":             {keys: library + global, want: isCopy},
		"large, global, and one host":  {keys: library + global, existing: oneHost, want: atHome},
		"a shared volume has moved":    {keys: scripts, existing: dbMoved, want: isCopy},
		"a shared volume is elsewhere": {keys: scripts, db: workers, want: isCopy},
		"a shared network has moved":   {keys: music + ", network_mode: 'service:db'", existing: dbMoved, want: isCopy},
		"an unrelated volume":          {keys: music, existing: dbMoved, want: atHome},
		"its directory has moved":      {keys: music + managers, existing: ExistingData{KeptOn: map[string]string{"shop_web": "host2"}}, want: isCopy},
	} {
		project := web(c.keys)
		project["compose.yaml"] += "  db: {image: a, volumes: [data:/data]" + c.db + "}\nvolumes: {data: }"
		project["music/song"] = "text"
		if strings.Contains(c.keys, "./library") {
			project["library/film"] = string(noise)
		}
		dir := project.write(t)

		app, err := translate(t, Options{Dir: dir}, onServer(dir, c.existing))
		if err != nil {
			wantText(t, name, err, c.want)
			continue
		}
		wantText(t, name, fmt.Sprint(app.Mounts, serviceOf(t, app, "web").Spec.TaskTemplate.Placement.Constraints), c.want)
	}
}

func TestNewHomeLacksALiveDirectory(t *testing.T) {
	project := web("volumes: [./site:/www:ro]")
	project["site/index.html"] = "text"
	dir := project.write(t)
	first := mustTranslate(t, dir, onServer(dir, ExistingData{}))

	existing := &ExistingData{Services: first.Specs(), RelativeMounts: first.RelativeMounts}
	_, err := translate(t, Options{Dir: dir}, Site{Home: "host2", Folder: dir, ExistingData: existing})
	wantText(t, "from the old home", err, "./site is only on host1, and web would run on host2")

	if _, err := translate(t, Options{Dir: dir}, Site{Home: "host2", Folder: dir, Here: true, ExistingData: existing}); err != nil {
		t.Errorf("from the new home: %v", err)
	}
}

func TestFrozenDirectoryOfReplicasIsNamed(t *testing.T) {
	project := web("volumes: [./music:/music:ro], scale: 2")
	project["music/song"] = "text"
	dir := project.write(t)
	wantText(t, "the notes", mustTranslate(t, dir, onServer(dir, ExistingData{})).Notes, "x-mount: host mounts the directory itself")
}

func TestStateOutlastsADeployWithoutItsProfile(t *testing.T) {
	project := web("volumes: [./music:/music:ro], profiles: [extra]")
	project["compose.yaml"] += "  db: {image: a}"
	project["music/song"] = "text"
	dir := project.write(t)

	stored := map[string]api.RelativeMount{"./music": {State: api.MountCopy, ReadOnly: true}}
	app := mustTranslate(t, dir, onServer(dir, ExistingData{RelativeMounts: stored}))
	if app.RelativeMounts["./music"] != stored["./music"] || len(app.Mounts) > 0 {
		t.Errorf("the stack stores %v, and the plan shows %v", app.RelativeMounts, app.Mounts)
	}
}
