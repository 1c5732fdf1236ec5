package xcopies

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRead(t *testing.T) {
	for text, want := range map[string]string{
		`{every: 15m}`: "",
		`{every: 1d}`:  "",
		`{every: "1h30m ", keep: "3", max-pause: 500ms, host: 7}`: "",
		`{every: 15m, keep: 3.0, host: }`:                         "",

		``:                                       "x-copies",
		`15m`:                                    "x-copies",
		`[every: 15m]`:                           "x-copies",
		`{every:15m}`:                            "x-copies x-copies.every:15m",
		`{every: 900}`:                           "x-copies.every",
		`{every: 0}`:                             "x-copies.every",
		`{every: 1x, keep: 0}`:                   "x-copies.every x-copies.keep",
		`{every: 9s, keep: 1.5}`:                 "x-copies.every x-copies.keep",
		`{every: 1m, max_pause: 1s}`:             "x-copies.max_pause",
		`{every: 1m, max-pause: -1s}`:            "x-copies.max-pause",
		`{every: 1m, keep: 5000, max-pause: 1h}`: "x-copies.keep x-copies.max-pause",
		`{every: 1m, host: [a, b]}`:              "x-copies.host",
	} {
		v := Volume{Name: "pg"}
		if err := yaml.Unmarshal([]byte(text), &v.Value); err != nil {
			t.Fatal(err)
		}

		var refused []string
		_, problems := Read(v)
		for _, p := range problems {
			refused = append(refused, strings.Join(p.Path, "."))
		}
		if strings.Join(refused, " ") != want {
			t.Errorf("%s: %v, want %s", text, problems, want)
		}
	}

	for _, v := range []Volume{{Name: "pg", Type: "nfs"}, {Name: "pg-{{.Task.Slot}}"}} {
		v.Value = map[string]any{"every": "1m"}
		if _, problems := Read(v); len(problems) != 1 {
			t.Errorf("%+v: %v", v, problems)
		}
	}
}

func TestPlan(t *testing.T) {
	hourly := func(volume, stack string) *api.CopySchedule {
		return &api.CopySchedule{Volume: volume, Stack: stack, Every: time.Hour}
	}
	now := []api.VolumeCopyStatus{
		{Volume: "ours", Host: "a", Schedule: hourly("ours", "shop")}, {Volume: "ours", Host: "b", Schedule: hourly("ours", "shop")},
		{Volume: "theirs", Schedule: hourly("theirs", "blog")}, {Volume: "typed", Schedule: hourly("typed", "")}, {Volume: "idle", Host: "a"},
	}
	nodes := []swarm.Node{{ID: "id-b", Description: swarm.NodeDescription{Hostname: "b"}}}

	wish := func(volume, host string, unused bool) Wish {
		w := Wish{*hourly(volume, ""), unused}
		w.To = host
		return w
	}
	ours := wish("ours", "", false)

	for _, c := range []struct {
		wishes []Wish
		want   string
	}{
		{nil, "[schedule of copies for volume ours; its copies stay] <nil>"},
		{[]Wish{ours, wish("absent", "", true)}, "[] <nil>"},
		{[]Wish{wish("ours", "id-b", false)}, "[schedule of copies for volume ours: every 1h, on b] <nil>"},
		{[]Wish{ours, wish("idle", "", true)}, "[schedule of copies for volume idle: every 1h] <nil>"},
		{[]Wish{ours, wish("typed", "", false)}, "[schedule of copies for volume typed: every 1h] <nil>"},
		{[]Wish{wish("theirs", "", false)}, "[] stack blog has"},
		{[]Wish{wish("new", "c", false)}, "[] x-copies.host of volume new"},
		{[]Wish{ours, ours}, "[] volume ours is declared twice"},
	} {
		if got := fmt.Sprintln(plan("shop", c.wishes, now, nodes)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: %s\nwant %s", c.wishes, got, c.want)
		}
	}
}
