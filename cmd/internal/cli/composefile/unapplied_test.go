package composefile

import (
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
)

// wantUnapplied expects one warning that has the text, or none for "", and no refusal.
func wantUnapplied(t *testing.T, what string, app *Application, want string) {
	t.Helper()
	if len(app.Unapplied) != min(len(want), 1) || !strings.Contains(fmt.Sprint(app.Unapplied), want) || len(app.Refusals) > 0 {
		t.Errorf("%s: not applied is %q and refused is %q, want the warning %q", what, app.Unapplied, app.Refusals, want)
	}
}

// wantRefused expects one refusal that has the text, or none for "", and no warning.
func wantRefused(t *testing.T, what string, app *Application, want string) {
	t.Helper()
	if len(app.Refusals) != min(len(want), 1) || !strings.Contains(fmt.Sprint(app.Refusals), want) || len(app.Unapplied) > 0 {
		t.Errorf("%s: not applied is %q and refused is %q, want the refusal %q", what, app.Unapplied, app.Refusals, want)
	}
}

// running returns a site on which an application runs.
func running(site Site, app *Application) Site {
	site.ExistingData = &ExistingData{KeepsAttributes: true, GivenAttributes: app.GivenAttributes}
	for _, spec := range app.Configs {
		site.ExistingData.Configs = append(site.ExistingData.Configs, swarm.Config{Spec: spec})
	}
	for _, s := range app.Services {
		site.ExistingData.Services = append(site.ExistingData.Services, s.Spec)
	}
	return site
}

func TestEditsThatDoNotArrive(t *testing.T) {
	large := strings.Repeat("x", largeFile+1)
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)
	touch := func(t *testing.T, path string) {
		if err := os.Chtimes(path, time.Time{}, time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
	}

	for name, c := range map[string]struct {
		edit func(t *testing.T, dir string)
		want string
	}{
		"nothing": {func(*testing.T, string) {}, ""},
		"a new checkout": {func(t *testing.T, dir string) {
			touch(t, dir+"/data/large")
			touch(t, dir+"/app.conf")
			chmod(t, dir+"/app.conf", 0o664)
			save(t, dir+"/data/.git/index", "other")
		}, ""},
		"no data here": {func(_ *testing.T, dir string) { _ = os.RemoveAll(dir + "/data") }, ""},
		"a file": {
			func(t *testing.T, dir string) { save(t, dir+"/app.conf", "b") },
			"the changes to ./app.conf do not arrive, because a container has written to the volume shop_app.conf-",
		},
		"a large file": {func(t *testing.T, dir string) {
			save(t, dir+"/data/large", "y"+large[1:])
			touch(t, dir+"/data/large")
		}, "to ./data/large do"},
		"added, removed": {func(t *testing.T, dir string) { _ = os.Rename(dir+"/data/sub/a", dir+"/data/b") }, "to ./data/b, ./data/sub/a do"},
		"among many":     {func(t *testing.T, dir string) { save(t, dir+"/many/b/7", "edited") }, "to ./many/b do"},
		"too large":      {func(t *testing.T, dir string) { save(t, dir+"/geo", string(noise)) }, "./geo cannot travel"},
	} {
		t.Run(name, func(t *testing.T) {
			f := web("volumes: [./app.conf:/app.conf, ./data:/data, ./many:/many, ./gone:/gone, ./geo:/geo]")
			f["app.conf"], f["data/sub/a"], f["data/large"], f["geo"], f["many/a"] = "a", "a", large, large, ""
			for i := range maxParts {
				f[fmt.Sprint("many/b/", i)] = ""
			}
			dir := f.write(t)

			var filled []mobyvolume.Volume
			for _, v := range mustTranslate(t, dir, afar).Volumes {
				filled = append(filled, mobyvolume.Volume{Name: v.Name, Labels: v.Labels(t.Context())})
			}
			c.edit(t, dir)

			app := mustTranslate(t, dir, afar)
			for _, v := range filled {
				planEditsOfWritten(app, v)
			}
			wantRefused(t, name, app, c.want)
		})
	}
}

func TestEditsSinceAVolumeWithoutARecord(t *testing.T) {
	f := web("volumes: [./conf:/conf]")
	f["conf/old"], f["conf/new"] = "1", "2"
	dir := f.write(t)
	for name, at := range map[string]int64{"old": 100, "new": 300} {
		if err := os.Chtimes(dir+"/conf/"+name, time.Time{}, time.Unix(at, 0)); err != nil {
			t.Fatal(err)
		}
	}

	app := mustTranslate(t, dir, afar)
	planEditsOfWritten(app, mobyvolume.Volume{Name: app.Volumes[0].Name, CreatedAt: time.Unix(200, 0).Format(time.RFC3339)})
	wantRefused(t, "by their times", app, "to ./conf/new do not arrive")
}

func TestVolumesKeepTheirSettings(t *testing.T) {
	there := mobyvolume.Volume{
		Name: "shop_db", Options: map[string]string{"type": "cifs", "device": "//a/b", "o": "password=old"},
		Labels: map[string]string{"tier": "gold", "com.docker.compose.volume": "v"},
	}

	compare := func(keys string, site Site) *Application {
		f := web("volumes: ['db:/v']")
		f["compose.yaml"] += "volumes: {db: {" + keys + "}}"
		app := mustTranslate(t, f.write(t), site)
		app.CompareVolume("host2", there)
		return app
	}
	const old = "labels: {tier: gold}, driver_opts: {type: cifs, device: //a/b, o: password=old}"
	const changed = "labels: {tier: gold}, driver_opts: {type: cifs, device: //a/b, o: password=new}"

	wantUnapplied(t, "the same", compare(old, afar), "")
	wantUnapplied(t, "external", compare("external: true, name: shop_db", afar), "")
	wantUnapplied(t, "made by hand", compare("labels: {a: b}", afar), "in driver_opts.device, driver_opts.o, driver_opts.type, labels.a, labels.tier, and")
	wantRefused(t, "other options", compare(changed, afar), "on host2 differs from the files in driver_opts.o,")

	deployed := running(afar, compare(old, afar))
	wantRefused(t, "changed options", compare(changed, deployed), "in driver_opts.o,")
	wantRefused(t, "removed options", compare("labels: {tier: gold}", deployed), "in driver_opts.device,")
	there.Options = nil
	wantUnapplied(t, "restored on another host", compare(old, deployed), "in driver_opts.device,")
}

func TestNetworksKeepTheirSettings(t *testing.T) {
	there := network.Network{
		Name: "shop_default", EnableIPv4: true, Options: map[string]string{optionVNI: "4097", "mtu": "1400"}, Labels: map[string]string{"a": "b"},
		IPAM: network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.1.0.0/24"), Gateway: netip.MustParseAddr("10.1.0.1")}}},
	}
	const same = "labels: {a: b}, driver_opts: {mtu: 1400}"

	compare := func(keys string) *Application {
		f := web("")
		f["compose.yaml"] += "networks: {default: {" + keys + "}}"
		app := mustTranslate(t, f.write(t), afar)
		app.CompareNetwork(there)
		return app
	}

	for keys, want := range map[string]string{
		same: "",
		same + ", ipam: {config: [{subnet: 10.1.0.0/24}]}":                        "",
		same + ", ipam: {config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.9}]}":     "in ipam.config, and",
		same + ", ipam: {config: [{subnet: 10.1.0.0/24, ip_range: 10.1.0.0/25}]}": "in ipam.config, and",
		"external: true, name: shop_default":                                      "",

		"labels: {a: b, io.minictl.one-interface: 'true'}, driver_opts: {mtu: 1400}": "network update --one-interface=true shop_default",
		"labels: {a: b, io.minictl.workers: 'false'}, driver_opts: {mtu: 1400}":      "network update --workers=false shop_default",
	} {
		wantRefused(t, keys, compare(keys), want)
	}
	wantUnapplied(t, "leftovers", compare("labels: {a: c}"), "in driver_opts.mtu, labels.a, and")
	there.Options[optionPortSecurity] = "false"
	wantRefused(t, "port security", compare(same), "port_security")
}

func TestIsolationIsNotDropped(t *testing.T) {
	f := web("")
	f["compose.yaml"] += "networks: {default: {driver_opts: {com.docker.network.bridge.enable_ip_masquerade: 'false'}}}"
	_, err := translate(t, Options{Dir: f.write(t)}, afar)
	wantText(t, "the refusal", err, "write internal: true")
}

func TestFilesOfAOneShot(t *testing.T) {
	f := web("volumes: [./data:/data]")
	f["compose.yaml"] += "  migrate: {image: a, volumes: [./sql:/sql, ./data/db:/db]}"
	f["sql/1.sql"], f["sql/2.sql"], f["data/db/row"] = "", "", ""
	dir := f.write(t)
	for name, at := range map[string]int64{"sql/1.sql": 100, "sql/2.sql": 300, "data/db/row": 300} {
		if err := os.Chtimes(dir+"/"+name, time.Time{}, time.Unix(at, 0)); err != nil {
			t.Fatal(err)
		}
	}

	app := mustTranslate(t, dir, Site{Home: "host1", Folder: dir, Here: true})
	if changed := serviceOf(t, app, "migrate").InputsChangedSince(time.Unix(200, 0)); changed != dir+"/sql/2.sql" {
		t.Errorf("the changed files are %q", changed)
	}
}

func TestWhatStayedKeepsStaying(t *testing.T) {
	dir := web("volumes: ['./media:/m:ro', ./conf:/c]").write(t)
	site := running(onHome, mustTranslate(t, dir, onHome))

	save(t, dir+"/media/a", "")
	save(t, dir+"/conf/a", "")
	save(t, dir+"/compose.yaml", web("volumes: ['./media:/m:ro', './conf:/c:ro']")["compose.yaml"])
	if got := sources(t, mustTranslate(t, dir, site), "web"); got != "/c=config /m=/srv/shop/media" {
		t.Errorf("web has %s", got)
	}
}

func TestWrittenByItsAbsolutePath(t *testing.T) {
	const stays = "/c=/srv/shop/certs"
	for mount, want := range map[string]string{
		"/srv/shop/certs:/c": stays, "/srv/shop/certs/live/:/c": stays, "/srv/shop:/c": stays,
		"/srv/shop/certs:/c:ro": "/c=config", "/:/host": "/c=config", "/srv/other/certs:/c": "/c=config",
	} {
		f := web("volumes: ['./certs:/c:ro']")
		f["compose.yaml"] += "  renew: {image: a, volumes: ['" + mount + "']}"
		f["certs/a"] = ""
		if got := sources(t, mustTranslate(t, f.write(t), onHome), "web"); got != want {
			t.Errorf("beside %s, web has %s", mount, got)
		}
	}
}

func TestNewPathInAFilledVolume(t *testing.T) {
	dir := web("volumes: [./data:/d, ./data/old:/o]").write(t)
	site := running(afar, mustTranslate(t, dir, afar))

	save(t, dir+"/compose.yaml", web("volumes: [./data:/d, ./data/old:/o, ./data/new:/n]")["compose.yaml"])
	notes := fmt.Sprint(mustTranslate(t, dir, site).Notes)
	if !strings.Contains(notes, "./data/new is a path") || strings.Contains(notes, "old is a") {
		t.Errorf("the notes are %s", notes)
	}
}

func TestOneShotsThatInheritKeys(t *testing.T) {
	for _, keys := range []string{"expose: [80]", "healthcheck: {disable: true}", "healthcheck: {test: [NONE]}"} {
		dir := web(keys).write(t)
		app := mustTranslate(t, dir, afar)
		mayComplete := func(site Site) bool {
			return containerOf(t, mustTranslate(t, dir, site), "web").Labels[api.LabelMayComplete] != ""
		}
		if !mayComplete(afar) || !mayComplete(running(afar, app)) {
			t.Errorf("with %s, it must not exit", keys)
		}
	}
}

func TestOptionsOfAVolumeOnAHostThatDoesNotAnswer(t *testing.T) {
	withDevice := func(device string, site Site) *Application {
		f := web("volumes: [db:/db]")
		f["compose.yaml"] += "volumes: {db: {name: db, driver_opts: {type: xfs, device: " + device + "}}}"
		return mustTranslate(t, f.write(t), site)
	}
	site := running(afar, withDevice("/dev/a", afar))
	for device, refusal := range map[string]string{"/dev/a": "", "/dev/b": "cannot get other driver_opts"} {
		app := withDevice(device, site)
		app.CompareUnseenVolume("host1", "db")
		wantRefused(t, device, app, refusal)
	}
}
