package checks

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// TestDataIsKeptOrRefused deploys one file and then another. The scheduler chooses host2 where it can, and the home is host1.
func TestDataIsKeptOrRefused(t *testing.T) {
	const (
		data     = "volumes: [data:/d]"
		onHost3  = "deploy: {placement: {constraints: [node.hostname==host3]}}"
		notHost2 = "deploy: {placement: {constraints: [node.hostname!=host2]}}"
		consents = "--switch-storage"
	)
	db := func(keys ...string) string { return "db: {image: app, " + strings.Join(keys, ", ") + "}" }

	for name, c := range map[string]struct {
		first, then string
		removed     bool   // in between
		want        string // parts of the answer, between semicolons
	}{
		"a local port":    {db(data), db(data, "ports: ['127.0.0.1:5432:80']"), false, "deployed; db stays with its data on host2"},
		"two replicas":    {db(data), db(data, "scale: 2"), false, "deployed; db stays with its data on host2"},
		"a backup folder": {db(data), db("volumes: [data:/d, /backup:/b]"), false, "deployed; on host2"},
		"a parent folder": {
			db("volumes: [./data/db:/d]"), db("volumes: [./data/db:/d]") + ", b: {image: app, volumes: ['./data:/all:ro']}", false, "deployed",
		},
		"one more volume":       {db(data), db("volumes: [data:/d, other:/o]"), false, "deployed; empty [shop_other]"},
		"a file on top":         {db(data), db("volumes: [data:/d, './app.conf:/d/app.conf:ro']"), false, "deployed"},
		"a file that travels":   {db("volumes: [./app.conf:/c]"), db("volumes: ['./app.conf:/c:ro']"), false, "deployed; a copy of your files"},
		"the same directory":    {db("volumes: [/srv/a:/d]"), db("volumes: [bound:/d]"), false, "deployed"},
		"data without worth":    {db(data), db("volumes: [other:/d], deploy: {labels: {io.minictl.volumes: anywhere}}"), false, "deployed"},
		"a renamed volume":      {db(data), db("volumes: [other:/d]"), false, "at /d in volume shop_data, and would get volume shop_other; " + consents},
		"no mount":              {db(data), db(), false, "nothing that lasts; " + consents},
		"a mount one level up":  {db("volumes: [data:/d/pg]"), db(data), false, "would get pg of volume shop_data; " + consents},
		"a volume within":       {db(data), db("volumes: [data:/d, other:/d/wal]"), false, "at /d/wal in wal of volume shop_data; " + consents},
		"another directory":     {db("volumes: [/srv/a:/d]"), db("volumes: [/srv/b:/d]"), false, "in /srv/a, and would get /srv/b; " + consents},
		"a folder that travels": {db("volumes: [./data:/d]"), db("volumes: ['./data:/d:ro']"), false, "a copy of your files; " + consents},
		"an image's volume":     {"db: {image: postgres}", "db: {image: postgres, " + data + "}", false, "in volume shop_db_d-; " + consents},
		"a lender's volume": {
			"a: {image: app, " + data + "}, " + db("volumes_from: [a]"), "a: {image: app, " + data + "}, " + db(), false, "shop_db has its data at /d",
		},
		"another host's files": {db("volumes: [/srv/a:/d]"), db("volumes: [/srv/a:/d]", onHost3), false, "on host1, and would run with the files of host3"},
		"only a constraint":    {db("volumes: [/srv/a:/d]"), db("volumes: [/srv/a:/d]", notHost2), false, "deployed"},
		"no more constraints":  {db("volumes: [/srv/a:/d]", notHost2), db("volumes: [/srv/a:/d]"), false, "deployed; stays with its data on host3"},
		"replicas, narrowed":   {db(data, notHost2), db(data, notHost2, "scale: 2"), false, "deployed; empty []"},
		"removed, and excluded": {
			db("volumes: [/srv/a:/d]"), db("volumes: [/srv/a:/d]", onHost3), true, "in /srv/a on host1, and would run with the files of host3; " + consents,
		},
		"a copy on each host":  {db(data), db(data, "deploy: {mode: global}"), false, "would each have their own, on host1, host2, host3; " + consents},
		"away from its volume": {db(data), db(data, onHost3), false, "shop_data is on host2; node.hostname==host3; minictl volume move shop_data"},
		"the home's files":     {db(data), db("volumes: [data:/d, '/etc/keys:/k:ro']"), false, "shop_data is on host2; --home; minictl volume move"},
		"a reader elsewhere": {
			db(data), db(data) + ", b: {image: app, volumes: ['data:/d:ro'], " + strings.Replace(onHost3, "{", "{mode: global, ", 1) + "}",
			false, "an empty volume shop_data on host3; " + consents,
		},
		"a renamed service":     {"db: {image: postgres}", "pg: {image: postgres}", false, "shop_pg, which takes its place; " + consents},
		"renamed with its data": {db(data), "pg: {image: app, " + data + "}", false, "deployed; empty []"},
		"removed":               {db(data), db(data, "scale: 2"), true, "deployed; empty []"},
		"removed and renamed":   {db(data), db("volumes: [other:/d]"), true, "has left its data in volume shop_data on host2; " + consents},
		"removed, with files":   {db("volumes: [/srv/a:/d]", onHost3), db("volumes: [/srv/a:/d]"), true, "deployed; stays with its data on host3"},
		"removed, other files":  {db("volumes: [/srv/a:/d]"), db("volumes: [/srv/b:/d]"), true, "would get /srv/b; " + consents},
		"removed, anonymous":    {db("volumes: [/modules]"), db("volumes: [/modules]"), true, "deployed; at /modules as it was left: -V"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.mustDeploy(c.first, command{})
			if c.removed {
				w.removeStack()
			}

			got := w.deploy(c.then, command{})
			wantParts(t, got.String(), c.want)
			if strings.Contains(c.want, consents) {
				w.mustDeploy(c.then, got.following())
				if waiting := w.waiting(); len(waiting) > 0 {
					t.Errorf("%v wait after the switch", waiting)
				}
			}
		})
	}
}

func forAll(consent bool) api.StorageConsent { return api.StorageConsent{SwitchStorage: consent} }

// following returns the command with the flags that a refusal advises.
func (a answer) following() (c command) {
	for _, flag := range regexp.MustCompile(`--switch-storage=(\S+)`).FindAllStringSubmatch(a.String(), -1) {
		c.SwitchMounts = append(c.SwitchMounts, api.ServiceMount(flag[1]))
	}
	return c
}

func TestConsentIsForOneMount(t *testing.T) {
	w := newWorld(t)
	w.mustDeploy("db: {image: app, volumes: [data:/d, /srv/a:/files]}", command{})

	const changed = "db: {image: app, volumes: [other:/d, /srv/b:/files]}"
	var c command
	wantParts(t, w.deploy(changed, c).String(), "add --switch-storage=db:/d --switch-storage=db:/files ")

	c.SwitchMounts = []api.ServiceMount{"db:/d", "web:/files"}
	if got := w.deploy(changed, c); len(got.Refusals) != 2 || !strings.Contains(got.Refusals[1], "add --switch-storage=db:/files (") {
		t.Errorf("with consent for one mount: %s", got)
	}
	c.SwitchMounts = []api.ServiceMount{"db"}
	w.mustDeploy(changed, c)
}

func wantParts(t *testing.T, got, want string) {
	t.Helper()
	for part := range strings.SplitSeq(want, "; ") {
		if !strings.Contains(got, part) {
			t.Errorf("no %q in\n%s", part, got)
		}
	}
}

func TestDataOfTheSite(t *testing.T) {
	const db = "db: {image: app, volumes: [./data:/d]}"
	w := newWorld(t)
	w.mustDeploy(db, command{on: "host1"})
	wantParts(t, w.deploy(db, command{home: "host3"}).String(), "on host1, and would run with the files of host3")

	first := w.dir
	w.newFolder()
	w.removeFolder(first)
	wantParts(t, w.deploy(db, command{on: "host1"}).String(), "in "+first+"/data, and would get "+w.dir+"/data")

	w.removeStack()
	wantParts(t, w.deploy(db, command{on: "host1"}).String(), "has left files in "+first+" on host1")
	wantParts(t, w.deploy(db, command{home: "host2"}).String(), "would start with those on host2")
	w.mustDeploy(db, command{})
}

func TestRenewAnonymousVolumes(t *testing.T) {
	const web = "web: {image: app, volumes: [data:/d, /modules]}"
	w := newWorld(t)
	w.mustDeploy(web, command{})

	renew := command{StackData: api.StackData{RenewAnonymous: true}}
	wantParts(t, w.deploy(strings.Replace(web, "data", "other", 1), renew).String(), "would get volume shop_other")
	wantParts(t, w.deploy(web, renew).String(), "deployed; empty [shop_web_modules-")
	wantParts(t, w.rollBack(false).String(), "at /modules; --switch-storage")
	if a := w.deploy(web, command{}); a.plan.HasChanges() {
		t.Errorf("the next deploy does %v", a.plan.ToAPI())
	}
}

func TestMovedVolumeNeedsConsent(t *testing.T) {
	w := newWorld(t)
	w.mustDeploy("db: {image: app, volumes: [data:/pg/data]}", command{})

	const upgraded = "db: {image: postgres, volumes: [data:/pg/data]}"
	w.MovedVolumes = map[string][]volumebinding.VolumeMove{"shop_db": {{From: "/pg/data", To: "/d"}}}
	got := w.deploy(upgraded, command{})
	wantParts(t, got.String(), "refused; moved that VOLUME to /d; --switch-storage=db:/pg/data")
	w.mustDeploy(upgraded, got.following())
}

func TestUnkeptVolume(t *testing.T) {
	w := newWorld(t)
	w.mustDeploy("db: {image: app}", command{})

	unkept := command{StackData: api.StackData{EphemeralVolumePaths: map[string][]string{"shop_db": {"/d"}}}}
	w.mustDeploy("db: {image: app}", unkept)
	wantParts(t, w.deploy("db: {image: app, user: x}", unkept).String(), "at /d in a volume that goes with its replica")
}

func TestComposeLeftovers(t *testing.T) {
	const db = "db: {image: postgres, volumes: [data:/named]}"
	from := func(r api.Remains, consent bool) command {
		return command{StackData: api.StackData{StorageConsent: forAll(consent), Remains: map[string]api.Remains{"host1": r}}}
	}
	volumes := api.Remains{Volumes: map[string]string{"shop_data": "/docker/data", "blog_data": "/docker/blog"}}
	containers := api.Remains{Containers: []api.ComposeContainer{
		{Name: "shop-db-1", Service: "db", Number: 1, Anonymous: []api.AnonymousVolume{{Target: "/d", Name: "f00"}}},
	}}

	w := newWorld(t)
	wantParts(t, w.deploy(db, from(volumes, false)).String(), "refused; shop_data would start empty; minictl adopt shop")
	if got := w.deploy(db, from(containers, false)).String(); !regexp.MustCompile(
		`(?s)minictl volume export f00 \| minictl volume import shop_db_d-\w+\.1\n.*run docker compose down`).MatchString(got) {
		t.Error(got)
	}
	wantParts(t, w.deploy(db, from(containers, true)).String(), "refused; docker compose down")
	wantParts(t, fmt.Sprint(w.deploy(db, from(volumes, true))), "deployed; shop_data shop_db_d-; minictl adopt shop")
}

func TestDockerHasTheProject(t *testing.T) {
	const db = "db: {image: postgres, volumes: [data:/named]}"
	from := func(r api.Remains, consent bool) command {
		return command{StackData: api.StackData{StorageConsent: forAll(consent), Remains: map[string]api.Remains{"host1": r}}}
	}
	w := newWorld(t)
	containers := api.Remains{Containers: []api.ComposeContainer{{Name: "shop-db-1", Service: "db", Number: 1, Docker: true}}}
	wantParts(t, w.deploy(db, from(containers, true)).String(), "refused; bind mounts; minictl adopt shop")

	w.create("host1", "shop_data")
	outdated := api.Remains{Outdated: []string{"shop_data"}}
	wantParts(t, w.deploy(db, from(outdated, false)).String(), "refused; shop_data on host1 is an earlier copy; minictl adopt shop")
	wantParts(t, w.deploy(db, from(api.Remains{Outdated: []string{"blog_data"}}, false)).String(), "deployed")
}
