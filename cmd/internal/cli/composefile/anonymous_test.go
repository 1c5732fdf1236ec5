package composefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
)

// assignNames returns the specs of some services, all of whose images have the same volumes, and what each has mounted.
func assignNames(t *testing.T, namer *VolumeNamer, services string, targets ...string) (map[string]swarm.ServiceSpec, string) {
	t.Helper()
	specs := map[string]swarm.ServiceSpec{}
	var mounts []string
	for _, s := range mustTranslate(t, files{"compose.yaml": "services: {" + services + "}"}.write(t), afar).Services {
		namer.AssignNames(&s.Spec, targets, targets != nil)
		specs[s.Spec.Name] = s.Spec
		for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
			mounts = append(mounts, strings.TrimSuffix(m.Source, api.AnonymousVolumeSuffix))
		}
	}
	return specs, strings.Join(mounts, " ")
}

func TestImageVolumes(t *testing.T) {
	const kept = "shop_web_var-lib-data-94388f"
	for keys, want := range map[string]string{
		"":                                    kept,
		"volumes: [/var/lib/data]":            kept,
		"volumes: ['/srv:/var/lib/data:ro']":  "/srv",
		"tmpfs: [/var/lib/data/]":             "",
		"volumes_from: ['container:someone']": "",
	} {
		if _, got := assignNames(t, &VolumeNamer{}, "web: {image: a, "+keys+"}", "/var/lib/data/"); got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}

	namer := &VolumeNamer{}
	specs, _ := assignNames(t, namer, "web: {image: a, restart: always}", "/tmp")
	if got := updateorder.Obstacle(specs["shop_web"]); got != updateorder.OneWriter {
		t.Errorf("the obstacle to an overlap is %q", got)
	}
	wantText(t, "notes", namer.Notes, "web keeps /tmp", "waits for its host", "stops before its update", "tmpfs: [/tmp]")

	if _, got := assignNames(t, &VolumeNamer{Running: specs}, "web: {image: a}"); !strings.HasPrefix(got, "shop_web_tmp-") {
		t.Errorf("without the image at hand: %q", got)
	}
}

func TestImageVolumesBesideVolumesFrom(t *testing.T) {
	const services = "conf: {image: a, volumes: [/conf], tmpfs: [/d]}, mid: {image: a, volumes_from: [conf], tmpfs: [/d]}, " +
		"db: {image: a, volumes_from: [mid]}"
	_, got := assignNames(t, &VolumeNamer{}, services, "/conf", "/d")
	if names := strings.Fields(got); len(names) != 2 || !strings.HasPrefix(names[1], "shop_db_d-") {
		t.Errorf("the volumes are %s", got)
	}

	before, unnamed := assignNames(t, &VolumeNamer{}, services)
	namer := &VolumeNamer{Running: before}
	if _, now := assignNames(t, namer, services, "/conf", "/d"); now != unnamed || fmt.Sprint(namer.Unnamed) != "map[shop_db:[/d]]" {
		t.Errorf("a replica without the name gets %s, and lacks %v", now, namer.Unnamed)
	}
	if _, now := assignNames(t, &VolumeNamer{Running: before, Consent: api.StorageConsent{SwitchStorage: true}}, services, "/conf", "/d"); now != got {
		t.Errorf("with consent it gets %s", now)
	}
}

func TestRenewalLasts(t *testing.T) {
	const web = "web: {image: a, volumes: [/modules]}"
	_, first := assignNames(t, &VolumeNamer{}, web)
	running, renewed := assignNames(t, &VolumeNamer{NewGeneration: 1000}, web)
	left := []VolumeBinding{{Volume: first + ".1"}, {Volume: renewed + ".1"}, {Volume: first + ".r1.1"}}

	for name, namer := range map[string]*VolumeNamer{"running": {Running: running}, "removed": {VolumeBindings: left}} {
		if _, got := assignNames(t, namer, web); got != renewed || got == first || !api.IsAnonymousVolumeOf("shop_web", got+".1") {
			t.Errorf("%s: %s became %s, and then %s", name, first, renewed, got)
		}
	}
}

func TestLastRenewalWinsWhateverTheClocksSaid(t *testing.T) {
	const web = "web: {image: a, volumes: [/modules]}"
	namer := &VolumeNamer{}
	for _, clock := range []uint64{35, 36, 1 << 41, 1 << 40, 35} {
		namer.NewGeneration = clock
		running, renewed := assignNames(t, namer, web)
		namer = &VolumeNamer{Running: running, VolumeBindings: append(namer.VolumeBindings, VolumeBinding{Volume: renewed + ".1"})}

		if _, got := assignNames(t, &VolumeNamer{VolumeBindings: namer.VolumeBindings}, web); got != renewed {
			t.Errorf("renewed at %d as %s, but a service that comes back gets %s", clock, renewed, got)
		}
	}
}

func TestImageVolumesOfAJob(t *testing.T) {
	const job, named = `web: {image: a, x-schedule: "@daily"}`, "shop_web_var-lib-data-94388f"
	withVolume, _ := assignNames(t, &VolumeNamer{}, "web: {image: a}", "/var/lib/data")

	for name, tt := range map[string]struct {
		namer      VolumeNamer
		want, note string
	}{
		"a new job":              {VolumeNamer{}, "", "does not keep /var/lib/data"},
		"it has the volume":      {VolumeNamer{Running: withVolume}, named, "--switch-storage"},
		"it may lose the volume": {VolumeNamer{Running: withVolume, Consent: api.StorageConsent{SwitchStorage: true}}, "", "does not keep"},
		"it renews the volume":   {VolumeNamer{Running: withVolume, NewGeneration: 1}, named + ".1", ""},
		"it had the volume":      {VolumeNamer{VolumeBindings: []VolumeBinding{{Volume: named + ".0"}}}, named, "--switch-storage"},
		"it lends the volume":    {VolumeNamer{Lenders: []string{"shop_web"}}, named, ""},
	} {
		if _, got := assignNames(t, &tt.namer, job, "/var/lib/data"); got != tt.want {
			t.Errorf("%s: it mounts %q, want %q", name, got, tt.want)
		}
		wantText(t, name, tt.namer.Notes, tt.note)
	}
}
