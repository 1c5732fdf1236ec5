package plan

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

func TestUndo(t *testing.T) {
	dir := t.TempDir()
	shop := shopIn(t, dir, shopFile)
	move := New(shopGroup, []Project{shop}, inventoryOf(t, shopDB(t, dir, `{}`)), Host{}).Move
	move.State = adoption.Adopted
	move.Boot = "first"
	move.Volumes = move.Volumes[:1]
	move.Volumes[0].Fingerprint = "same"

	const stopped = `"HostConfig": {"RestartPolicy": {"Name": "no"}}, "State": {"Running": false`
	filled := HostVolume{Dir: "/minictl", HasFiles: true}
	for name, c := range map[string]struct {
		docker              string // changes to the container; empty if it is gone
		volume              HostVolume
		boot                string
		refusal, note, want string
	}{
		"untouched":      {docker: stopped + "}", volume: filled, boot: "first", want: "^true always, same, $"},
		"after a reboot": {docker: stopped + "}", volume: filled, want: "^true always, , $"},
		"started again": {docker: stopped + `, "StartedAt": "friday"}`, volume: filled, note: "Docker's is kept in",
			want: "^true always, same, /docker/shop_data.before-undo-"},
		"created again": {docker: `"Id": "new", "State": {"Running": false, "StartedAt": "0001-01-01T00:00:00Z"}`, volume: filled, want: "^true always, , $"},
		"emptied":       {docker: stopped + "}", volume: HostVolume{Dir: "/minictl"}, want: "before-undo"},
		"removed":       {docker: stopped + "}", note: "no longer has volume shop_data"},
		"moved":         {docker: stopped + "}", volume: HostVolume{Elsewhere: "host2"}, refusal: "minictl volume move shop_data self"},
		"pruned":        {volume: filled, refusal: "cd .* && docker compose -p shop create"},
	} {
		var containers []container.InspectResponse
		if c.docker != "" {
			containers = append(containers, shopDB(t, dir, "{"+c.docker+"}"))
		}
		host := Host{Record: adoption.Record{}.With(move), Volumes: map[string]HostVolume{"shop_data": c.volume}}
		u, err := NewUndo("shop", inventoryOf(t, containers...), host, Moment{Boot: c.boot})
		if err != nil {
			t.Fatal(err)
		}

		wantLines(t, name, u.Refusals, c.refusal)
		wantLines(t, name, u.Notes, c.note)
		if c.want != "" {
			db, v := u.Move.Containers[0], u.Move.Volumes[0]
			wantLines(t, name, []string{fmt.Sprintf("%t %s, %s, %s", db.Runs, db.Restart, v.Fingerprint, v.KeepAs)}, c.want)
		}
	}
}

func TestUndoLeavesNoVolumeBehind(t *testing.T) {
	dir := t.TempDir()
	shop := shopIn(t, dir, shopFile)
	move := New(shopGroup, []Project{shop}, inventoryOf(t, shopDB(t, dir, `{}`)), Host{}).Move
	move.State = adoption.Adopted
	host := Host{
		Record: adoption.Record{}.With(move), Services: shop.App.Specs(), Volumes: map[string]HostVolume{"shop_data": {Dir: "/minictl", HasFiles: true}},
	}

	u, err := NewUndo("shop", inventoryOf(t, shopDB(t, dir, `{"Id": "new", "Mounts": []}`)), host, Moment{})
	if err != nil {
		t.Fatal(err)
	}
	wantLines(t, "a container of other files", u.Refusals, "would start without the data of shop_data")
}

func TestUndoNamesAnotherImage(t *testing.T) {
	dir := t.TempDir()
	for layer, want := range map[string]string{"15": "", "17": `shop_db runs another image.*minictl save postgres:15 \| docker load`} {
		u := &Undo{Move: adoption.Move{Projects: []string{"shop"}}, inv: inventoryOf(t, shopDB(t, dir, `{}`))}
		u.host.Services = shopIn(t, dir, shopFile).App.Specs()
		u.NoteImages(func(string) []string { return []string{layer} })
		wantLines(t, layer, u.Notes, want)
	}
}

func TestUndoTakesLaterMovesOnTheSameNetwork(t *testing.T) {
	var record adoption.Record
	for project, networks := range map[string][]string{"proxy": {"proxy"}, "shop": {"proxy", "db"}, "report": {"db"}, "blog": {"blog"}} {
		record = record.With(adoption.Move{Projects: []string{project}, State: adoption.Adopted, Networks: networks})
	}
	if got := withNeighbours(*record.Of("proxy"), record).Projects; fmt.Sprint(got) != "[proxy report shop]" {
		t.Errorf("got %q", got)
	}
}

func TestUndoRefusesADirectoryThatTheServiceHasLeft(t *testing.T) {
	dir := t.TempDir()
	db := running(t, "shop", "db", `{"Mounts": [{"Type": "bind", "Source": "`+dir+`/data", "Destination": "/d", "RW": true}]}`)
	for _, c := range []struct{ mount, host, want string }{
		{"./data:/d", "host1", ""},
		{"./data:/d", "host2", "no longer has its data at /d"},
		{"data:/d", "host1", "no longer has its data at /d"},
	} {
		u := &Undo{host: Host{Name: c.host, Services: shopIn(t, dir, "image: a, volumes: ['"+c.mount+"']").App.Specs()}}
		u.checkBinds(inventoryOf(t, db).Containers[0])
		wantLines(t, fmt.Sprint(c), u.Refusals, c.want)
	}
}
