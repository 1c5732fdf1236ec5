package plan

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

var shopGroup = Group{Projects: []string{"shop"}}

func TestGroups(t *testing.T) {
	inv := inventoryOf(t,
		running(t, "proxy", "traefik", `{"NetworkSettings": {"Networks": {"proxy": {}}}}`),
		running(t, "shop", "web", `{"NetworkSettings": {"Networks": {"proxy": {}}}, "Mounts": [{"Name": "media"}]}`),
		running(t, "backup", "tar", `{"Mounts": [{"Name": "media"}]}`),
		running(t, "alone", "app", `{"NetworkSettings": {"Networks": {"bridge": {}}}}`),
		running(t, "apart", "app", `{"NetworkSettings": {"Networks": {"bridge": {}}}}`),
		running(t, "stopped", "app", `{"State": {"Running": false}, "NetworkSettings": {"Networks": {"proxy": {}}}}`),
	)
	for names, want := range map[string]string{
		"":            `^\[alone apart backup, proxy, shop\] <nil>`,
		"proxy":       `^\[backup, proxy, shop\] <nil>`,
		"shop backup": `^\[backup, proxy, shop\] <nil>`,
		"stopped":     `docker compose -p stopped start`,
		"shpo":        `no compose project "shpo"`,
	} {
		groups, err := Groups(inv, inv.RunningProjects(), strings.Fields(names))
		wantLines(t, names, []string{fmt.Sprint(groups, err)}, want)
	}
}

func TestPlanOfAShop(t *testing.T) {
	dir := t.TempDir()
	p := New(shopGroup, []Project{shopIn(t, dir, shopFile)}, inventoryOf(t, shopDB(t, dir, `{}`)), Host{})

	wantLines(t, "refusals", p.Refusals, "")
	var volumes []string
	for _, v := range p.Move.Volumes {
		volumes = append(volumes, v.DockerDir+" "+v.Name)
	}
	wantLines(t, "volumes", volumes, `^/docker/shop_data shop_data\n/docker/(ab)+ shop_db_tmp-a-\w+\.1$`)
	wantLines(t, "the rest", []string{fmt.Sprint(p.Images, p.Hostnames, p.Move.Checks, p.Move.Containers[0].Restart)},
		`^\[\{sha256:1 postgres:15\}\] \[\{shop_db 1 646273686f70\}\] \[127.0.0.1:5432\]always$`)
}

func TestFilesMustMatchWhatRuns(t *testing.T) {
	for edit, want := range map[[2]string]string{
		{"postgres:15", "docker.io/library/postgres:15"}: "",
		{"5432:5432", "0.0.0.0:5432:5432"}:               "",
		{"postgres:15", "postgres:17"}:                   "differs in image\\.",
		{"tulip", "rose"}:                                "differs in variable KEY\\.",
		{"KEY: tulip", ""}:                               "differs in variable KEY\\.",
		{"5432:5432", "127.0.0.1:5432:5432"}:             "differs in ports\\.",
		{"tier: data", "tier: web"}:                      "differs in label tier\\.",
		{"data:/d", "other:/d"}:                          "differs in mount /d\\.",
		{" /tmp/a,", ""}:                                 "differs in mount /tmp/a\\.",
		{"./conf", "./other"}:                            "differs in mount /c\\.",
		{`, "./conf:/c:ro"`, ""}:                         "differs in mount /c\\.",
		{"image:", "command: [sh], image:"}:              "differs in command\\.",
		{"image:", "networks: [back], image:"}:           "is on network shop_default.*differs in network shop_back\\.",
	} {
		dir := t.TempDir()
		p := New(shopGroup, []Project{shopIn(t, dir, strings.Replace(shopFile, edit[0], edit[1], 1))}, inventoryOf(t, shopDB(t, dir, `{}`)), Host{})
		wantLines(t, fmt.Sprint(edit), p.Refusals, want)
		if text := fmt.Sprint(p.Refusals); strings.Contains(text, "tulip") || strings.Contains(text, "rose") {
			t.Errorf("a value is shown: %s", text)
		}
	}
}

func TestVolumesOfMinictlAreNotOverwritten(t *testing.T) {
	dir := t.TempDir()
	shop := shopIn(t, dir, shopFile)
	record := func(state adoption.State) adoption.Record {
		return adoption.Record{}.With(adoption.Move{Projects: []string{"shop"}, State: state, Volumes: []adoption.Volume{{Name: "shop_data"}}})
	}
	has := func(v HostVolume) map[string]HostVolume { return map[string]HostVolume{"shop_data": v} }
	filled := has(HostVolume{HasFiles: true})

	for name, c := range map[string]struct {
		host Host
		want string
	}{
		"empty":              {Host{Volumes: has(HostVolume{})}, ""},
		"after an undo":      {Host{Volumes: filled, Record: record(adoption.Returned)}, ""},
		"used after an undo": {Host{Volumes: has(HostVolume{HasFiles: true, HasChanged: true}), Record: record(adoption.Returned)}, "volume rm shop_data"},
		"removed half way":   {Host{Record: record(adoption.Deploying)}, "copy in volume shop_data has been removed"},
		"half copied":        {Host{Volumes: filled, Record: record(adoption.Copying)}, ""},
		"imported":           {Host{Volumes: filled}, "minictl volume rm shop_data"},
		"never carried back": {Host{Volumes: filled, Record: record(adoption.Adopted)}, "minictl volume rm shop_data"},
		"on another host":    {Host{Volumes: has(HostVolume{Elsewhere: "host2"})}, "minictl --node host2 volume rm shop_data"},
		"in use":             {Host{Volumes: has(HostVolume{Containers: []string{"tool"}}), Record: record(adoption.Returned)}, "which tool uses"},
		"a trial":            {Host{Services: shop.App.Specs()}, "minictl stack rm -v shop"},
		"in both engines":    {Host{Services: shop.App.Specs(), Record: record(adoption.Adopted)}, "docker stop .*compose.project=shop .*adopt --undo shop"},
	} {
		wantLines(t, name, New(shopGroup, []Project{shop}, inventoryOf(t, shopDB(t, dir, `{}`)), c.host).Refusals, c.want)
	}
}

func TestStoppedContainerOfEarlierFilesGivesNoData(t *testing.T) {
	dir := t.TempDir()
	shop := shopIn(t, dir, shopFile+`}, backup: {image: postgres:15, volumes: ["data:/d"]`)
	backup := running(t, "shop", "backup", `{"State": {"Running": false}, "Mounts": [{"Type": "volume", "Name": "shop_old", "Destination": "/d"}]}`)

	p := New(shopGroup, []Project{shop}, inventoryOf(t, backup, shopDB(t, dir, `{}`)), Host{})
	if v := p.Move.Volumes[0]; v.Name != "shop_data" || v.DockerName != "shop_data" {
		t.Errorf("%s is filled from %s", v.Name, v.DockerName)
	}
}

func TestVolumesThatAreNotCopied(t *testing.T) {
	dir := t.TempDir()
	for want, source := range map[string]volume.Volume{
		"":              {Name: "shop_data", Driver: "local", Options: map[string]string{"type": "nfs", "device": ":/data"}},
		"plugin rexray": {Name: "shop_data", Driver: "rexray"},
	} {
		inv := inventoryOf(t, shopDB(t, dir, `{}`))
		inv.Volumes["shop_data"] = source
		p := New(shopGroup, []Project{shopIn(t, dir, shopFile)}, inv, Host{})
		wantLines(t, source.Driver, p.Refusals, want)
		if p.Move.HasVolume("shop_data") {
			t.Errorf("%+v is copied", source)
		}
	}
}

func TestOutsiders(t *testing.T) {
	dir := t.TempDir()
	shop := shopIn(t, dir, shopFile)
	const onNetwork = `"NetworkSettings": {"Networks": {"shop_default": {}}}`
	for text, want := range map[string]struct{ refusal, note string }{
		`"Mounts": [{"Name": "shop_data", "RW": true}]`: {refusal: "tool shares volume shop_data", note: "no compose project keep running in Docker: tool"},
		`"Mounts": [{"Name": "shop_data"}]`:             {note: "tool shares volume shop_data with shop, and is cut off"},
		onNetwork:                                       {note: "tool shares network shop_default with shop, and is cut off"},
		onNetwork + `, "HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "80"}]}}`: {refusal: "seems to be the proxy", note: "tool"},
		`"Config": {"Image": "containrrr/watchtower:1"}`:                                 {note: "tool updates only Docker's.*--pull always"},
		`"Mounts": [{"Type": "bind", "Source": "/var/lib/docker/containers"}]`:           {note: "tool mounts Docker's socket or directories"},
	} {
		inv := inventoryOf(t, shopDB(t, dir, `{}`), running(t, "", "tool", "{"+text+"}"))
		p := New(shopGroup, []Project{shop}, inv, Host{})
		wantLines(t, text, p.Refusals, want.refusal)
		wantLines(t, text, append(p.Notes, Outsiders(inv, p.Projects)...), want.note)
	}
}

func TestSitesAreChecked(t *testing.T) {
	inv := inventoryOf(t, []container.InspectResponse{
		running(t, "a", "proxy", `{"HostConfig": {"PortBindings": {"8443/tcp": [{"HostPort": "443"}], "53/udp": [{"HostPort": "53"}], "1/tcp": [{}]}}}`),
		running(t, "a", "one", "{\"Config\": {\"Labels\": {\"traefik.http.routers.a.rule\": \"Host(`a.test`) || HostRegexp(`x`) || Host(`b.test`)\"}}}"),
		running(t, "a", "two", `{"Config": {"Env": ["VIRTUAL_HOST=c.test,*.c.test"], "Labels": {"caddy_0": "http://d.test", "caddy_0.log": "on"}}}`),
	}...)
	want := "[127.0.0.1:443 a.test on 127.0.0.1:443 b.test on 127.0.0.1:443 c.test on 127.0.0.1:443 d.test on 127.0.0.1:443]"
	if got := checksOf(inv.Containers); fmt.Sprint(got) != want || !got[1].TLS {
		t.Errorf("got %v", got)
	}
}

func TestScripts(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	notes := Scripts(fstest.MapFS{
		"etc/crontab":                       file("# docker ps\n0 3 * * * root /usr/bin/docker exec -e PASSWORD=tulip shop-db-1 pg_dump\n0 4 * * * root dockerize x"),
		"var/spool/cron/crontabs/joe":       file("@daily /home/joe/backup >/home/joe/log"),
		"home/joe/backup":                   file("#!/bin/sh\ntar c /var/lib/docker/volumes"),
		"home/joe/log":                      file("docker has run"),
		"etc/systemd/system/shop.service":   file("Description=The docker shop\nAfter=docker.service\nExecStart=-/usr/bin/docker-compose up"),
		"etc/systemd/system/docker.service": file("ExecStart=/usr/bin/docker daemon"),
	})
	wantLines(t, "notes", notes, `^cron jobs[^/]*: /etc/crontab:2, /home/joe/backup:2\. .*\nunits[^/]*: /etc/systemd/system/shop.service:3\. `)
}

func TestContainersThatOtherToolsHaveChanged(t *testing.T) {
	dir := t.TempDir()
	for change, want := range map[string]string{
		`{"Config": {"Env": ["PATH=/bin", "KEY=tulip", "affinity:container==0785019d92b1"]}}`: "",
		`{"NetworkSettings": {"Networks": {"app": {}}}}`:                                      `^shop-db-1 is on network app, [^\n]*\n    app: \{external: true\}$`,
		`{"Config": {"Image": "postgres:14"}}`:                                                `differs in image`,
		`{"Image": "sha256:2"}`:                                                               `no longer has the image`,
	} {
		p := New(shopGroup, []Project{shopIn(t, dir, shopFile)}, inventoryOf(t, shopDB(t, dir, change)), Host{})
		wantLines(t, change, p.Refusals, want)
		if text := fmt.Sprint(p.Refusals); strings.Contains(text, " up ") {
			t.Errorf("the cure would replace a container that runs: %s", text)
		}
	}
}
