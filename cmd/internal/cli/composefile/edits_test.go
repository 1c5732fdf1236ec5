package composefile

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// planEditsOfWritten plans the edits for a volume that a container has written to.
func planEditsOfWritten(app *Application, there mobyvolume.Volume) {
	for _, v := range app.Volumes {
		if v.Name == there.Name {
			app.PlanEdits(context.Background(), v, []VolumeInstance{{Volume: there, Host: "host1", Files: &api.ProjectFiles{Written: true}}}, EditLimits{})
		}
	}
}

func TestPlanEdits(t *testing.T) {
	f := web("volumes: [./conf:/conf]")
	f["conf/a"] = "1"
	labels := mustTranslate(t, f.write(t), afar).Volumes[0].Labels(t.Context())
	original := filetree.Tree{"a": {Data: []byte("1")}}.Digest()
	on := func(state *api.ProjectFiles) VolumeInstance {
		return VolumeInstance{Volume: mobyvolume.Volume{Labels: labels}, Host: "host1", Files: state}
	}
	intact := on(&api.ProjectFiles{Current: original, Deployed: original, Original: original})
	written := on(&api.ProjectFiles{Written: true})

	for name, c := range map[string]struct {
		text      string
		mode      os.FileMode
		instances []VolumeInstance
		leftOut   []string
		isSent    bool
		refusal   string
	}{
		"unchanged":        {"1", 0o664, []VolumeInstance{intact, written}, nil, false, ""},
		"edited":           {"2", 0o644, []VolumeInstance{intact}, nil, true, ""},
		"executable":       {"1", 0o755, []VolumeInstance{intact}, nil, true, ""},
		"a placeholder":    {"", 0o644, []VolumeInstance{intact}, nil, false, ""},
		"written":          {"2", 0o644, []VolumeInstance{written}, nil, false, "has written"},
		"one of two hosts": {"2", 0o644, []VolumeInstance{written, intact}, nil, true, "has written"},
		"no host answers":  {"2", 0o644, nil, nil, false, ""},
		"a user left out":  {"2", 0o644, []VolumeInstance{intact}, []string{"shop_php"}, false, "leaves out shop_php"},
	} {
		f["conf/a"] = c.text
		dir := f.write(t)
		chmod(t, dir+"/conf/a", c.mode)
		app := mustTranslate(t, dir, afar)
		if config := app.PlanEdits(t.Context(), app.Volumes[0], c.instances, EditLimits{LeftOut: c.leftOut}); (config.Config != "") != c.isSent {
			t.Errorf("%s: the config is %q", name, config)
		}
		wantRefused(t, name, app, c.refusal)
	}
}

func TestOnlyVolumesOfPathsFollowTheProject(t *testing.T) {
	f := web("volumes: [./conf:/conf, facade:/data]") // six hexadecimal digits, like the end of the other's name
	f["compose.yaml"] += "volumes: {facade: {}}"
	app := mustTranslate(t, f.write(t), afar)

	listed := api.VolumeFilesOf(containerOf(t, app, "web"))
	if _, isListed := listed[app.Volumes[0].Name]; !isListed || len(listed) != 1 {
		t.Errorf("web lists %v", listed)
	}
	if labels := app.Volumes[0].Labels(t.Context()); labels[api.LabelStack] != "shop" {
		t.Errorf("the volume gets the labels %v", labels)
	}
}

// A path that is too large for a release leaves no other record of its files.
func TestHostRecognizesAFilling(t *testing.T) {
	f := web("volumes: [./conf:/conf, ./one:/one]")
	f["conf/a/b"], f["conf/a.b"], f["one"] = "1", "2", "3"
	for _, v := range mustTranslate(t, f.write(t), afar).Volumes {
		filling := manifest.FromLabels(v.Labels(t.Context())).Filling
		packed, err := v.source.pack()
		if err != nil || !packed.tree.Matches(*filling) {
			t.Fatalf("%s counts as written (%v)", v.Path, err)
		}
		packed.tree[packed.tree.Files()[0]] = filetree.Entry{Data: []byte("x")}
		if packed.tree.Matches(*filling) {
			t.Errorf("a write to %s goes unnoticed", v.Path)
		}
	}
}

func TestEditsRemoveOnlyWhatGitKnows(t *testing.T) {
	f := web("volumes: [./conf:/conf]")
	f["conf/README"], f[".gitignore"] = "text", "*.key"
	dir := f.write(t)
	removes := func(name string, limits EditLimits) bool {
		app := mustTranslate(t, dir, afar)
		instance := VolumeInstance{Files: &api.ProjectFiles{Names: []string{"README", name}}}
		return app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{instance}, limits).Config != ""
	}

	if removes("old.conf", EditLimits{}) || !removes("old.conf", EditLimits{MayRemove: true}) {
		t.Error("without git, the flag does not decide")
	}
	if err := exec.CommandContext(t.Context(), "git", "init", dir).Run(); err != nil {
		t.Fatal(err)
	}
	if removes("tls.key", EditLimits{}) || !removes("old.conf", EditLimits{}) {
		t.Error(".gitignore does not decide")
	}
}

func TestEditsOutlastTheirStack(t *testing.T) {
	app := mustTranslate(t, web("volumes: [./missing:/conf]").write(t), afar)
	edited := VolumeInstance{Volume: mobyvolume.Volume{Labels: manifest.Manifest{Original: "first"}.Labels(nil)}}
	if app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{edited}, EditLimits{}).Config == "" {
		t.Error("the new service asks for the first files")
	}
}

func TestEditsReplaceRestoredFilesOnlyOnRequest(t *testing.T) {
	f := web("volumes: [./conf:/conf]")
	f["conf/a"] = "4"
	dir := f.write(t)
	plan := func(restoreID string, limits EditLimits) (*Application, api.VolumeFiles) {
		app := mustTranslate(t, dir, afar)
		restored := VolumeInstance{Files: &api.ProjectFiles{Written: true, RestoreID: restoreID}}
		return app, app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{restored}, limits)
	}

	app, config := plan("first", EditLimits{})
	wantRefused(t, "without the flag", app, "minictl deploy --switch-storage=web:/conf")
	if config.Config != app.Volumes[0].source.noFiles.Name {
		t.Errorf("a new service asks for the files %q", config)
	}

	app = mustTranslate(t, dir, afar)
	unedited := &api.ProjectFiles{Written: true, RestoreID: "first", Original: filetree.Tree{"a": {Data: []byte("4")}}.Digest()}
	app.PlanEdits(t.Context(), app.Volumes[0], []VolumeInstance{{Files: unedited}}, EditLimits{})
	wantUnapplied(t, "without an edit", app, "keeps its restored files")

	app, config = plan("first", EditLimits{MayRemove: true})
	wantUnapplied(t, "with the flag", app, "")
	if sent := app.Configs[0]; sent.Name != config.Config || !slices.Equal(config.ReplacesRestores, []string{"first"}) {
		t.Errorf("the config %s does not name the restore", config)
	}
	if _, next := plan("second", EditLimits{MayRemove: true}); next.Equal(config) {
		t.Error("after another restore, the release does not change")
	}
}

func TestIgnoredFilesAreNoEdits(t *testing.T) {
	for name, c := range map[string]struct {
		first, next      files
		refusal, warning string
	}{
		"from a Mac, then CI":  {first: files{".DS_Store": "x", "0/.DS_Store": "x", "1/a.log": "x", "logs/a.log": "x"}},
		"from CI, then a Mac":  {next: files{".DS_Store": "x", "0/.DS_Store": "x"}},
		"an ignored file":      {first: files{"0/a.log": "x"}, next: files{"0/a.log": "y"}, warning: "git ignores in ./public/0 do not"},
		"an edit beside those": {first: files{"0/.DS_Store": "x"}, next: files{"0/a": "edited"}, refusal: "./public/0 do not arrive"},
	} {
		translateWith := func(more files) *Application {
			f := web("volumes: [./public:/www]")
			f[".gitignore"] = "*.log"
			for i := range maxParts + 1 { // so that a part is a directory
				f[fmt.Sprintf("public/%d/%d", i%2, i)] = "page"
			}
			for name, text := range more {
				f["public/"+name] = text
			}
			dir := f.write(t)
			git(t, dir, "init")
			return mustTranslate(t, dir, afar)
		}

		filled := translateWith(c.first).Volumes[0]
		app := translateWith(c.next)
		planEditsOfWritten(app, mobyvolume.Volume{Name: filled.Name, Labels: filled.Labels(t.Context())})
		if c.refusal != "" {
			wantRefused(t, name, app, c.refusal)
		} else {
			wantUnapplied(t, name, app, c.warning)
			// Without git, a deploy of the files that have not arrived would be refused.
			if isStored := app.Inputs(nil)[0].Data != nil; isStored != (c.warning == "") {
				t.Errorf("%s: the release stores the files: %v", name, isStored)
			}
		}
	}
}

func TestAnIgnoredBuildIsAnEdit(t *testing.T) {
	dir := files{".gitignore": "dist", "dist/app.js": "1"}.write(t)
	git(t, dir, "init")
	filling := mobyvolume.Volume{Labels: manifest.Manifest{Filling: &manifest.Filling{}}.Labels(nil)}
	if edited, _ := changesSinceFilling(t.Context(), &origin{root: dir + "/dist"}, filling); len(edited) == 0 {
		t.Error("a new build of a read-only path is not refused")
	}
}
